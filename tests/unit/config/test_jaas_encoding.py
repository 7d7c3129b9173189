"""A JAAS file is UTF-8, as in Java. Only its comments can be in another encoding."""

from __future__ import annotations

import pytest

from pykbroker.config.file_view import HOST_FILES
from pykbroker.config.jvm_options import JAAS_PROPERTY, jaas_sections
from pykbroker.config.sasl_variables import jaas_file_settings
from pykbroker.errors import ConfigError


def test_comment_may_be_in_a_code_page(tmp_path):
    file = tmp_path / "jaas.conf"
    file.write_bytes("// 5 €\n".encode("cp1252") + 'KafkaServer { a.B required user_a="5€"; };'.encode())
    settings = jaas_file_settings(f"-D{JAAS_PROPERTY}={file}", HOST_FILES)
    assert settings["sasl.jaas.config"][0] == 'a.B required user_a="5€";'


@pytest.mark.parametrize("option", ['user_a="5€"', 'user_a="Grüße"', 'user_zoë="a"'])
def test_option_in_a_code_page_is_rejected(tmp_path, option):
    file = tmp_path / "jaas.conf"
    file.write_bytes(f"KafkaServer {{\na.B required {option};\n}};".encode("cp1252"))
    with pytest.raises(ConfigError, match="saved as UTF-8, but an option has another encoding at line 2"):
        jaas_file_settings(f"-D{JAAS_PROPERTY}={file}", HOST_FILES)
    assert jaas_sections(str(file), HOST_FILES) == ["KafkaServer"]
