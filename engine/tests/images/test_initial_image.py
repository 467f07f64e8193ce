"""Image 0 of an encrypted volume."""

import io
import tarfile
from dataclasses import replace

import pytest
from borealis_engine.contract.volume import Epoch, Lsn
from borealis_engine.instance.directory.data_directory import DataDirectory
from borealis_engine.instance.images.initial_image import decrypt_image, encrypt_image
from borealis_engine.instance.images.starting_image import InitialImage
from borealis_engine.instance.images.testing import TOY
from borealis_engine.service.host.errors import AttachFailed
from borealis_engine.volume.core.messages import EpochStart
from borealis_engine.volume.encryption.log import LogCipher
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.image import ImageDescription, assemble_image

KEYS = KeyRing.generate()
LOG = b"a record of the first epoch"
DESCRIPTION = ImageDescription(
    system_identifier=1, engine="toy", major="0.1", alignment=64, log_start=Lsn(64), log_end=Lsn(64 + len(LOG))
)


def pack_journal():
    packed = io.BytesIO()
    folder = tarfile.TarInfo("journal")
    folder.type = tarfile.DIRTYPE
    with tarfile.open(fileobj=packed, mode="w:gz") as archive:
        archive.addfile(folder)
    return packed.getvalue()


PLAIN = assemble_image(DESCRIPTION, LOG + pack_journal())


@pytest.mark.parametrize("plain", [PLAIN, assemble_image(replace(DESCRIPTION, has_files=False), LOG)], ids=["", "log"])
def test_only_the_head_stays_readable(plain):
    image = encrypt_image(plain, KEYS)
    assert LOG[:8] not in image.blob
    assert b"\x1f\x8b\x08\x00" not in image.blob, "the beginning of gzip"
    assert replace(image.head.description, salt="", key_id="") == plain.head.description
    assert decrypt_image(image, KEYS) == plain
    assert encrypt_image(plain, None) is plain is decrypt_image(plain, KEYS)


def test_any_part_of_its_log_is_log_of_epoch_1():
    image = encrypt_image(PLAIN, KEYS)
    head = image.head.description
    first = EpochStart(epoch=Epoch(1), start=head.log_start, salt=head.salt, key_id=head.key_id)
    assert LogCipher(KEYS).crypt((first,), Lsn(64 + 21), image.log[21:]) == LOG[21:]


def test_two_candidates_encrypt_the_same_positions_under_different_keys():
    assert encrypt_image(PLAIN, KEYS).log != encrypt_image(PLAIN, KEYS).log


async def test_a_clone_extracts_it_with_an_inherited_key(tmp_path):
    own = KeyRing.generate()
    own.inherit(KEYS)
    image = InitialImage(encrypt_image(PLAIN, KEYS), own)
    await DataDirectory.extract(image, tmp_path, TOY, sockets=tmp_path, working_space=0)
    assert (tmp_path / "journal/first").read_bytes() == LOG


def test_a_change_of_head_log_or_archive_is_noticed():
    image = encrypt_image(PLAIN, KEYS)
    head = image.head.description
    log = image.log
    archive = image.archive
    for changed in (
        assemble_image(replace(head, system_identifier=2), log + archive),
        assemble_image(head, log[::-1] + archive),
        assemble_image(head, log + archive[:-1]),
        assemble_image(head, log + encrypt_image(PLAIN, KEYS).archive),
    ):
        with pytest.raises(AttachFailed, match=r"cannot be decrypted: .*has changed since it was sealed"):
            decrypt_image(changed, KEYS)


@pytest.mark.parametrize(("keys", "message"), [(None, "spec.kmsKeyId"), (KeyRing.generate(), "not in the volume's")])
def test_a_missing_key_is_named(keys, message):
    with pytest.raises(AttachFailed, match=message):
        decrypt_image(encrypt_image(PLAIN, KEYS), keys)
