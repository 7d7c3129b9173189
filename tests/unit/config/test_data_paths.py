"""Where a node keeps its logs and its metadata, and how it finds metadata that already exists."""

from pathlib import Path

import pytest

from pykbroker.config.loading import LoadedSettings, NamedOptions, load
from pykbroker.config.paths import STORE_DATA_NAME
from pykbroker.errors import StartError
from pykbroker.log.directories.log_names import is_expected_subdirectory, parse_log_name
from zk.storage import DATA_NAME

STORE = "__cluster_metadata-0/zk"
CONTROLLER = "process.roles=controller"


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def loaded(settings: str, *existing: str) -> LoadedSettings:
    for store in existing:
        Path(store, DATA_NAME).mkdir(parents=True)
    return load(sets=settings.split())


@pytest.mark.parametrize(
    ("settings", "existing", "store"),
    [
        ("log.dirs=a/,b", (), f"a/{STORE}"),
        ("log.dir=a", (), f"a/{STORE}"),
        ("log.dir=a log.dirs=b", (), f"b/{STORE}"),
        ("log.dirs=a metadata.log.dir=m", (), f"m/{STORE}"),
        ("log.dirs=a,b metadata.log.dir=b", (), f"b/{STORE}"),
        ("log.dirs=m/a metadata.log.dir=m", (), f"m/{STORE}"),
        ("metadata.log.dir=m", (), f"m/{STORE}"),
        ("log.dirs=a metadata.log.dir=m zookeeper.connect=z:2181", (), f"a/{STORE}"),
        ("log.dirs=a", ("a.zk",), "a.zk"),
        ("log.dirs=a,b", ("a.zk", "b.zk"), "a.zk"),
        ("log.dirs=b,a", ("a.zk",), "a.zk"),
        ("log.dirs=b,a", (f"a/{STORE}",), f"a/{STORE}"),
        ("log.dirs=a metadata.log.dir=m", ("a.zk",), "a.zk"),
        ("log.dirs=a metadata.log.dir=m", (f"a/{STORE}",), f"a/{STORE}"),
        (f"{CONTROLLER} metadata.log.dir=m", ("pykbroker-data/zk",), "pykbroker-data/zk"),
    ],
)
def test_store_location_follows_from_the_settings(
    settings: str, existing: tuple[str, ...], store: str
) -> None:
    assert loaded(settings, *existing).paths.store_dir == str(Path(store).absolute())


def test_store_directory_is_not_mistaken_for_a_log() -> None:
    name = Path(loaded("log.dirs=a").paths.store_dir).parent.name
    assert is_expected_subdirectory(name)
    assert parse_log_name(name) is None
    assert STORE_DATA_NAME == DATA_NAME


def test_controller_is_formatted_where_its_metadata_is(tmp_path: Path) -> None:
    settings = f"{CONTROLLER} metadata.log.dir=m"
    assert loaded(settings).paths.log_dirs == (str(tmp_path / "m"),)
    assert loaded(settings, "pykbroker-data/zk").paths.log_dirs == (str(tmp_path / "pykbroker-data/log"),)


def test_existing_directory_is_used_unless_another_has_data(tmp_path: Path) -> None:
    (tmp_path / "a.zk").mkdir()
    assert loaded("log.dirs=a").paths.store_dir == str(tmp_path / "a.zk")
    assert loaded("log.dirs=a", f"a/{STORE}").paths.store_dir == str(tmp_path / "a" / STORE)


def test_metadata_in_two_places_stops_startup() -> None:
    with pytest.raises(StartError, match=r"zk and .*a\.zk each contain cluster metadata"):
        loaded("log.dirs=a", "a.zk", f"a/{STORE}")


def test_link_to_the_store_is_not_a_second_store(tmp_path: Path) -> None:
    (tmp_path / "a.zk").symlink_to(tmp_path / "a" / STORE)
    assert loaded("log.dirs=a", f"a/{STORE}").paths.store_dir == str(tmp_path / "a" / STORE)


def test_metadata_log_dir_below_a_log_directory_is_rejected() -> None:
    with pytest.raises(StartError, match="do not contain each other"):
        loaded("log.dirs=a metadata.log.dir=a/m")


def test_unused_metadata_log_dir_causes_a_warning(tmp_path: Path) -> None:
    assert not loaded("log.dirs=a metadata.log.dir=m").notes.warnings
    (warning,) = loaded("log.dirs=a metadata.log.dir=m", "a.zk").notes.warnings
    assert warning.endswith(f"stop the node and move that directory to {tmp_path / 'm' / STORE}")
    (warning,) = load(sets=["metadata.log.dir=m"], options=NamedOptions(data_dir="d")).notes.warnings
    assert warning.endswith(f"--data-dir keeps the metadata in {tmp_path / 'd' / 'zk'}")


@pytest.mark.parametrize(
    ("settings", "broker_id"),
    [
        ("zookeeper.connect=z:2181", 1001),
        ("zookeeper.connect=z:2181 broker.id=-1", 1001),
        ("zookeeper.connect=z:2181 broker.id=7", 7),
        ("", 0),
    ],
)
def test_broker_id_that_kafka_generated_is_kept(settings: str, broker_id: int) -> None:
    Path("old").mkdir()
    Path("old/meta.properties").write_text("version=0\nbroker.id=1001\n")
    assert loaded(f"log.dirs=new,old {settings}").config.value("broker.id") == str(broker_id)
