"""Makes a database of terabytes on a small machine.

A page's checksum does not depend on its table, and many files of a plain page image may refer to the same pages. So one
table of 1 GiB is filled, and a page image gives its pages to empty twins. They are ordinary tables from then on. The
volume has few blobs, and is not encrypted.
"""

import hashlib
import itertools
from contextlib import aclosing
from dataclasses import replace

from borealis_engine.client.images import ImageClient
from borealis_engine.client.members import Members
from borealis_engine.contract.names import ROLE_INSTANCE
from borealis_engine.core.attachable import by_age, find_attachable
from borealis_engine.core.placement import LEAST_BLOB
from borealis_engine.images.blob_writer import BlobWriter
from borealis_engine.images.image_reader import read_tree
from borealis_engine.images.spool import Spool
from borealis_engine.images.tree_editor import TreeEditor
from borealis_engine.proto.manifest import parse_manifest, render_manifest
from borealis_engine.testing.agents import ask

from ..sources import SPEC

ROWS = 131_000  # of each table; one in each page
CREATE = "create table {} (id int primary key, counter int, filler char(420)) with (fillfactor = 10)"
FILL = f"insert into model select id, 0, md5(id::text) from generate_series(1, {ROWS}) id"
PATHS = r"""
    select pg_relation_filepath(oid), pg_relation_filepath(regexp_replace(relname, 'twin_\d+', 'model')::regclass)
    from pg_class where relname ~ '^twin_\d'
"""
AT_ONCE = 64  # tables that one transaction creates


async def create_twins(writer, maker, count):
    """Create the tables twin_0, twin_1 and so on. Both agents are killed, since they have the empty ones."""
    await ask(writer, SPEC, CREATE.format("model"), FILL, "vacuum (freeze, analyze) model")
    statements = [CREATE.format(f"twin_{number}") for number in range(count)]
    await ask(writer, SPEC, *(";".join(statements[at : at + AT_ONCE]) for at in range(0, count, AT_ONCE)))
    models = dict(await ask(writer, SPEC, PATHS))
    end = (await writer.status()).durable_lsn
    await maker.until(lambda status: status.replay_lsn >= end, 900)
    nodes = writer.nodes
    members = Members(tls=nodes.tls(ROLE_INSTANCE), identity="twins", config=nodes.config)
    async with aclosing(ImageClient(members, zone="zone-a")) as images:
        await maker.make_image(writer, SPEC)
        while (await find_newest(images)).redo < end:  # replay would empty the indexes again
            await maker.make_image(writer, SPEC)
        await maker.kill()
        await writer.kill()
        await publish_with_twins(images, models, Spool(nodes.directory / "twins"))


async def find_newest(images):
    return max(find_attachable((await images.list_images()).values()), key=by_age)


async def publish_with_twins(images, models, spool):
    """Publish the newest page image again, with the content of another file for each path of `models`."""
    name = (await find_newest(images)).manifest
    manifest = parse_manifest(await images.read_blob(name))
    tree = await read_tree(manifest, images.read)
    files = {**tree.files, **{path: replace(tree.files[model], path=path) for path, model in models.items()}}
    blobs = BlobWriter(spool, LEAST_BLOB)
    buckets = TreeEditor(replace(tree, files=files, buckets=()), tree.directories, files, blobs).finish().buckets
    size = sum(file.size for file in files.values())
    for attempt in itertools.count():  # of two images at one position, instances choose the higher name
        point = replace(manifest.point, size=size, made_at=manifest.point.made_at + attempt / 1e6)
        text = render_manifest(replace(manifest, point=point, tree=buckets, blobs={**manifest.blobs, **blobs.blobs}))
        if hashlib.sha256(text).hexdigest() > name:
            await images.publish(text, spool.files)
            return
