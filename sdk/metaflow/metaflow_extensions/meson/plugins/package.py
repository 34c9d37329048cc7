"""The code of a flow with Metaflow itself, as files of a Meson workflow."""

from .client import MesonClient, MesonException

# Meson's limit for the packed files of a workflow.
LARGEST = 16 << 20


def upload(package, workflow=None):
    """Uploads a Metaflow package. Returns its digest."""
    archive = package.blob
    if len(archive) > LARGEST:
        raise MesonException(
            "cannot send the code of the flow to Meson: it has %d MB, more than the limit of %d MB; move data files "
            "out of the folder of the flow, or choose files with --package-suffixes"
            % (len(archive) >> 20, LARGEST >> 20)
        )
    return MesonClient().upload(archive, workflow)
