"""The border between Python and the native library: what one side declares is what the other means."""

import ctypes
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from borealis_engine.volume import fastpath
from borealis_engine.volume.fastpath import layout

from tools import fastpath_header

FOLDER = fastpath.FILE.parent
built = pytest.mark.skipif(not fastpath.FILE.exists(), reason="the native library is not built here")

_NUMBERS = {
    **{"int": layout.i32, "long": layout.i64, "size_t": layout.u64, "double": layout.f64},
    **{"uint32_t": layout.u32, "uint64_t": layout.u64, "void": None},
}


def compile_only(header: str, folder: Path) -> subprocess.CompletedProcess[str]:
    """Have the compiler read a header as `layout.h`, and make nothing."""
    (folder / "layout.h").write_text(header)
    command = ["cc", "-std=gnu23", "-fsyntax-only", f"-I{folder}", str(FOLDER / "group_commit.c")]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def declared(text: str) -> dict[str, list[object]]:
    """Return result and parameters of each function of a header: a number's type, a structure's name, or "pointer"."""

    def kind(words: str) -> object:
        if "*" not in words:
            return _NUMBERS[words.split(maxsplit=1)[0]]
        name = words.replace("const ", "").split()[0]
        return name if name in layout.STRUCTURES and words.count("*") == 1 else "pointer"

    text = re.sub(r"/\*.*?\*/", "", text, flags=re.S)
    found = re.findall(r"^((?:const )?\w+ \*?)(\w+)\(([^)]*)\);", text, flags=re.M)
    return {name: [kind(result), *map(kind, re.split(r",\s*", parameters))] for result, name, parameters in found}


def meant(kind: object) -> object:
    """Return the same of a type as ctypes has it."""
    pointed = getattr(kind, "_type_", None)
    names = {structure: name for name, structure in layout.STRUCTURES.items()}
    if isinstance(pointed, type):
        return names.get(pointed, "pointer")
    return "pointer" if kind in (ctypes.c_void_p, ctypes.c_char_p) else kind


def test_functions_are_called_as_they_are_declared() -> None:
    header = declared((FOLDER / "crc.h").read_text() + (FOLDER / "fastpath.h").read_text())
    assert {name: [*map(meant, kinds)] for name, kinds in layout.SIGNATURES.items()} == {
        name: header[name] for name in layout.SIGNATURES
    }


@built
def test_the_library_is_built_from_these_sources() -> None:
    """Else an engineer would test and measure what is no more: `fastpath/build` builds it anew."""
    found = subprocess.run(
        [sys.executable, fastpath_header.__file__], capture_output=True, text=True, check=True
    ).stdout
    built_from = ctypes.c_char_p.in_dll(ctypes.CDLL(str(fastpath.FILE)), "borealis_built_from").value or b""
    assert f'#define BUILT_FROM "{built_from.decode()}"' in found


@built
@pytest.mark.parametrize("change", ["a field more", "a field less", "another type", "another order"])
def test_a_structure_that_is_changed_in_c_alone_does_not_compile(tmp_path: Path, change: str) -> None:
    header = fastpath_header.render()
    assert compile_only(header, tmp_path).returncode == 0
    fields = "  uint64_t flush;\n  uint64_t durable;\n"
    changed = {
        "a field more": f"{fields}  uint64_t more;\n",
        "a field less": "  uint64_t flush;\n",
        "another type": "  uint32_t flush;\n  uint32_t durable;\n",
        "another order": "  uint64_t durable;\n  uint64_t flush;\n",
    }[change]
    assert fields in header
    refused = compile_only(header.replace(fields, changed, 1), tmp_path)
    assert refused.returncode != 0
    assert "node_terms" in refused.stderr


@built
def test_an_assertion_ends_the_process() -> None:
    """One piece more under way than there is room for: without the assertion, C would write behind the array."""
    broken = """
from borealis_engine.volume import fastpath
from borealis_engine.volume.fastpath import layout
fastpath.library().group_commit_left(layout.LeaderState(groups=layout.LEADER_GROUPS), 1, 0.0)
"""
    ended = subprocess.run([sys.executable, "-c", broken], capture_output=True, text=True, check=False)
    assert ended.returncode == -signal.SIGABRT
    assert "at->groups < LEADER_GROUPS" in ended.stderr


@built
def test_a_library_that_means_other_memory_is_not_loaded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    assert fastpath.load(fastpath.FILE) is not None

    class Terms(ctypes.Structure):
        _fields_ = (*layout.NodeTerms._fields_, ("more", layout.u64))

    monkeypatch.setitem(layout.STRUCTURES, "node_terms", Terms)
    assert fastpath.load(fastpath.FILE) is None
    assert "built from other sources" in caplog.text
