"""SCRAM credential requests: AlterUserScramCredentials and DescribeUserScramCredentials.

The broker receives only the salted password, from which it derives the keys that it stores (core/security/scram.py).
"""

from __future__ import annotations

from collections.abc import Sequence

from pykbroker.base.machine.clock import SystemClock
from pykbroker.core.security.scram import make_salt, salted_password
from pykbroker.core.security.scram_limits import MECHANISM_IDS, WARNING_PREFIX
from pykbroker.errors import ExitCode
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError, broker_error, print_notice
from wire.errors import ErrorCode
from wire.messages.alter_user_scram_credentials import (
    AlterUserScramCredentialsRequest,
    ScramCredentialDeletion,
    ScramCredentialUpsertion,
)
from wire.messages.describe_user_scram_credentials import (
    DescribeUserScramCredentialsRequest,
    UserName,
)

MECHANISM_CODES = {name: number for number, name in MECHANISM_IDS.items()}
SALT_BYTES = 17


def upsert_credentials(
    cluster: Cluster, name: str, password: str, mechanisms: Sequence[str], iterations: int
) -> None:
    """Create or replace a user's credentials for these mechanisms, or for all if none is given."""
    rows = []
    for mechanism in dict.fromkeys(mechanisms or MECHANISM_CODES):
        salt = make_salt(SystemClock().random_bytes(SALT_BYTES))
        salted = salted_password(mechanism, password, salt, iterations)
        rows.append(
            ScramCredentialUpsertion(
                name=name,
                mechanism=MECHANISM_CODES[mechanism],
                iterations=iterations,
                salt=salt,
                salted_password=salted,
            )
        )
    alter_credentials(cluster, AlterUserScramCredentialsRequest(upsertions=rows))


def delete_credentials(cluster: Cluster, name: str, mechanisms: Sequence[str]) -> Sequence[str]:
    """Delete a user's credentials for these mechanisms, or for all if none is given. Return the deleted mechanisms."""
    mechanisms_to_delete = mechanisms or list((describe_credentials(cluster, name)).get(name, ()))
    rows = [
        ScramCredentialDeletion(name=name, mechanism=MECHANISM_CODES[each])
        for each in mechanisms_to_delete or MECHANISM_CODES
    ]
    alter_credentials(cluster, AlterUserScramCredentialsRequest(deletions=rows))
    return mechanisms_to_delete


def describe_credentials(cluster: Cluster, *names: str) -> dict[str, dict[str, int]]:
    """Return the iteration count of each mechanism, for these users or for all."""
    request = DescribeUserScramCredentialsRequest(users=[UserName(name=name) for name in names])
    response = cluster.send(request)
    if response.error_code:
        error = broker_error(response.error_code, response.error_message, "cannot list users")
        error.exit_code = ExitCode.NOPERM
        raise error
    return {
        row.user: {MECHANISM_IDS[each.mechanism]: each.iterations for each in row.credential_infos}
        for row in sorted(response.results, key=lambda row: row.user)
    }


def alter_credentials(cluster: Cluster, request: AlterUserScramCredentialsRequest) -> None:
    """Apply the changes of one user, atomically if the cluster can."""
    response = cluster.send_to_controller(request)
    singles = [AlterUserScramCredentialsRequest(upsertions=[each]) for each in request.upsertions]
    singles += [AlterUserScramCredentialsRequest(deletions=[each]) for each in request.deletions]
    if len(singles) > 1 and any(row.error_code == ErrorCode.DUPLICATE_RESOURCE for row in response.results):
        # A KRaft controller accepts only one change of a user in a request.
        for index, single in enumerate(singles):
            try:
                alter_credentials(cluster, single)
            except CommandError as error:
                if not index:
                    raise
                raise CommandError(
                    f"{error}; the credentials of another mechanism have already changed", error.exit_code
                ) from None
        return

    for row in response.results:
        if row.error_code:
            if row.error_message and row.error_code != ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
                raise CommandError(row.error_message)
            raise broker_error(row.error_code, row.error_message, f"user {row.user}", "ALTER")
        if row.error_message and row.error_message.startswith(WARNING_PREFIX):
            print_notice(row.error_message)
