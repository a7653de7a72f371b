"""The verbs and REST routes of artifacts, and everything else that a node takes from them."""

from collections.abc import Mapping
from typing import Final

from crewlet.features.artifacts.files import arguments, commands, names, operations
from crewlet.features.artifacts.files.domain import ARTIFACTS
from crewlet.features.artifacts.files.results import ArtifactDetail, ArtifactList
from crewlet.features.artifacts.files.tools import TOOLS
from crewlet.framework.domains.parts import DomainParts, Run, write_verb
from crewlet.framework.operation import Operation

REQUEST_BYTES: Final = 2 * names.PART_BYTES


VERBS: Final[Mapping[str, Operation[Run]]] = {
    "artifact.ls": Operation(
        arguments.ListArtifacts,
        operations.list_artifacts,
        route="GET /artifacts",
        about="Artifacts, the latest first",
        row=ArtifactList,
    ),
    "artifact.show": Operation(
        arguments.ShowArtifact,
        operations.show,
        route="GET /artifacts/{artifact}",
        about="An artifact with its files and versions",
        row=ArtifactDetail,
    ),
    "artifact.read": Operation(arguments.ReadFile, operations.read_part, counts_as="harmless"),
    "artifact.publish": Operation(
        arguments.Publish,
        operations.publish,
        route="POST /artifacts",
        about="Publish an artifact or a new version; also as multipart/form-data",
        body_bytes=REQUEST_BYTES,
        counts_as="harmless",
    ),
    "artifact.upload": Operation(
        arguments.Upload,
        operations.upload,
        route="POST /artifacts/uploads",
        about="Store one of the `parts` of a file for 24 hours",
        body_bytes=REQUEST_BYTES,
        counts_as="harmless",
    ),
    "artifact.set": write_verb(
        "Trash or restore an artifact",
        "PATCH /artifacts/{artifact}",
        commands.TRASH,
        counts_as="harmless",
    ),
    "artifact.purge": write_verb(
        "Delete an artifact in the trash with all its versions",
        "DELETE /artifacts/{artifact}",
        commands.PURGE,
        counts_as="harmless",
    ),
    "artifact.share": Operation(
        arguments.NewShare,
        operations.share,
        route="POST /artifacts/{artifact}/shares",
        about="Make a link for people without a login",
        reveals=True,
        counts_as="harmless",
    ),
    "artifact.revoke": Operation(
        arguments.OfArtifact,
        operations.revoke,
        route="DELETE /artifacts/{artifact}/shares",
        about="End all links to an artifact",
        counts_as="harmless",
    ),
}

PARTS: Final = DomainParts(domain=ARTIFACTS, verbs=VERBS, tools=TOOLS)
