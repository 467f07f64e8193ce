"""Reads YAML and JSON as kubectl and the API server do, within limits of size, depth and aliases.

Values are built from the parser's events, so that a limit is met before the memory is spent. No error quotes a value,
which may be a password.
"""

import codecs
import json
import math
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import Any, Final, NamedTuple

import yaml
from borealis_manage.kube import scalars

from borealis_local.errors import DocumentError

MAX_BYTES: Final = 4 << 20  # of a file, and of what its aliases add
MAX_DEPTH: Final = 100
VALUE_BYTES: Final = 8  # the size charged for each value, in addition to its text
TOO_DEEP: Final = f"lists and mappings are nested deeper than {MAX_DEPTH}"
_LOADER: Final = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
_CONTROL: Final = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x84\x86-\x9f\ufffe\uffff]")
_HINTS: Final = {  # hints that the parser's message lacks, by a pattern in the text up to the error
    r"^ *\t.*\Z": "indent with spaces, not with tabs",
    r"^```": "leave out the lines with ```",
    "(^ *|[:-])\u00a0": "replace the no-break spaces by plain ones",
    r"^\s*//": "a comment begins with #, not with //",
    r"[:-] +([@`%]|\*\W).*\Z": "text that begins with @, `, % or * needs quotes",
}
_SPACE: Final = re.compile(r"\s*")


@dataclass(frozen=True, slots=True, kw_only=True)
class Document:
    """One YAML or JSON document of a file. Values referenced through YAML aliases are shared, not copied."""

    value: Any = field(repr=False)
    line: int  # where it begins
    source: str = field(repr=False)  # text of which it is document number `index`
    index: int
    skipped: int  # lines before `source`

    def find_line(self, path: Sequence[str | int]) -> int:
        """Return the line number of the value at `path`, or of its closest ancestor that exists in the document."""
        line = self.line
        try:
            node = next(islice(yaml.compose_all(self.source, _LOADER), self.index, None))
        except yaml.YAMLError:  # PyYAML refuses an anchor that is used twice, and some JSON
            return line
        for step in path:
            if isinstance(node, yaml.MappingNode):
                found = [(key, value) for key, value in node.value if key.value == step]
            else:
                items = node.value if isinstance(node, yaml.SequenceNode) else ()
                found = [(item, item) for n, item in enumerate(items) if n == step]
            if not found:
                break
            line = self.skipped + found[0][0].start_mark.line + 1
            node = found[0][1]
        return line


def read_documents(data: bytes, *, strict: bool = True) -> list[Document]:
    """Return the non-empty documents. Raise DocumentError with a line number. `strict` rejects duplicate keys."""
    if len(data) > MAX_BYTES:
        raise DocumentError(1, f"it is larger than {MAX_BYTES >> 20} MiB: split it")
    text, damaged = _decode(data)
    found = list[Document]()
    at = 0
    skipped = 0
    while not damaged and (read := _read_json(text, at, strict=strict)):
        value, start, end = read
        skipped += text.count("\n", at, start)
        found.append(Document(value=value, line=skipped + 1, source=text[start:end], index=0, skipped=skipped))
        at = end
        skipped = skipped + text.count("\n", start, end)
    rest = text[at:] if text[at:].strip() else ""
    return found + list(_YamlReader(rest, skipped, strict=strict, damaged=damaged).read_all())


def read_value(data: bytes, *, strict: bool) -> Any:
    """Return the first document of a request body, with aliases expanded into copies; None if there is none."""
    found = read_documents(data, strict=strict)
    return json.loads(json.dumps(found[0].value)) if found else None


def _decode(data: bytes) -> tuple[str, bool]:
    """Return the text without byte order marks, and whether invalid bytes were replaced by U+FFFD."""
    encoding = "utf-16" if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8"
    try:
        text = data.decode(encoding)
        damaged = False
    except UnicodeDecodeError:
        text = data.decode(encoding, errors="replace")
        damaged = True
    return text.removeprefix("\ufeff").replace("\n\ufeff", "\n"), damaged


def _read_json(text: str, at: int, *, strict: bool) -> tuple[Any, int, int] | None:
    """Parse the JSON object at offset `at`, and return it with its start and end offsets.

    Return None if there is no valid JSON object. The caller then parses the remaining text as YAML.
    """

    def mapping(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        if len(made := dict(pairs)) < len(pairs) and strict:
            raise ValueError("a key comes twice")
        return made

    def number(digits: str) -> int | float:
        if not math.isfinite(made := float(digits)):
            raise ValueError("no number")
        return scalars.simplify(made)

    whitespace = _SPACE.match(text, at)
    start = whitespace.end() if whitespace else at
    if not text.startswith("{", start):
        return None
    decoder = json.JSONDecoder(object_pairs_hook=mapping, parse_float=number, parse_constant=number)
    try:
        value, end = decoder.raw_decode(text, start)
    except ValueError, RecursionError:
        return None
    return (value, start, end) if _fits(value, MAX_DEPTH) else None


def _fits(value: Any, depth: int) -> bool:
    if not isinstance(value, dict | list):
        return True
    return depth > 0 and all(_fits(each, depth - 1) for each in (value.values() if isinstance(value, dict) else value))


class _Node(NamedTuple):
    """A parsed YAML value, with the size and the nesting depth that it has when its aliases are expanded."""

    value: Any
    size: int
    height: int


class _YamlReader:
    """Parses YAML text into documents. `skipped` is the number of lines before the text in its file, for errors."""

    def __init__(self, text: str, skipped: int, *, strict: bool, damaged: bool) -> None:
        self._text = text
        self._skipped = skipped
        self._strict = strict
        self._damaged = damaged
        self._events: Iterator[Any] = yaml.parse(text, _LOADER)
        self._anchors: dict[str, _Node] = {}  # of this document; only those whose value is complete
        self._expanded = 0  # bytes that aliases have added

    def read_all(self) -> Iterator[Document]:
        """Yield the documents that are not empty."""
        if control := _CONTROL.search(self._text):
            raise self._fault_at(control, "there is a control character: save the file as text in UTF-8")
        try:
            for index, _ in enumerate(each for each in self._events if isinstance(each, yaml.DocumentStartEvent)):
                self._anchors.clear()
                first = next(self._events)
                if (value := self._read(first, 0).value) is not None:
                    line = self._line(first.start_mark)
                    yield Document(value=value, line=line, source=self._text, index=index, skipped=self._skipped)
        except yaml.MarkedYAMLError as error:
            raise self._explain(error) from None
        except UnicodeDecodeError:  # libyaml accepts some %-escapes in tags that are not valid UTF-8
            raise self._fault_at(re.search(r"!\S*%", self._text), "text that begins with ! needs quotes") from None

    def _fault_at(self, found: re.Match[str] | None, cause: str) -> DocumentError:
        return DocumentError(self._skipped + self._text.count("\n", 0, found.start() if found else 0) + 1, cause)

    def _explain(self, error: yaml.MarkedYAMLError) -> DocumentError:
        mark: Any = error.problem_mark
        if "nesting depth" in str(error.problem):  # libyaml reads ahead, and so reaches its own, higher limit first
            return DocumentError(self._line(mark), TOO_DEEP)
        cause = f"this is not YAML: {error.problem}"
        if error.context and error.context_mark and error.context_mark.line != mark.line:
            cause += f" {error.context} that begins in line {self._line(error.context_mark)}"
        read = "\n".join(self._text.splitlines()[: mark.line + 1])
        cause += next((f"; {hint}" for pattern, hint in _HINTS.items() if re.search(pattern, read, re.MULTILINE)), "")
        return DocumentError(self._line(mark), cause)

    def _line(self, mark: Any) -> int:
        return int(self._skipped + mark.line + 1)

    def _fault(self, event: Any, cause: str) -> DocumentError:
        return DocumentError(self._line(event.start_mark), cause)

    def _read(self, event: Any, depth: int) -> _Node:
        if isinstance(event, yaml.AliasEvent):
            return self._expand(event, depth)
        if isinstance(event, yaml.ScalarEvent):
            node = self._read_scalar(event)
        elif depth >= MAX_DEPTH:
            raise self._fault(event, TOO_DEEP)
        else:
            self._anchors.pop(event.anchor, None)
            read = self._read_mapping if isinstance(event, yaml.MappingStartEvent) else self._read_list
            node = read(depth + 1)
        if event.anchor:
            self._anchors[event.anchor] = node
        return node

    def _expand(self, event: Any, depth: int) -> _Node:
        node = self._anchors.get(event.anchor)
        if node is None:
            raise self._fault(event, "an alias has no complete anchor before it; text that begins with * needs quotes")
        self._expanded += node.size
        if self._expanded > MAX_BYTES:
            raise self._fault(event, f"its aliases stand for more than {MAX_BYTES >> 20} MiB: use fewer")
        if depth + node.height > MAX_DEPTH:
            raise self._fault(event, TOO_DEEP)
        return node

    def _read_scalar(self, event: Any) -> _Node:
        if self._damaged and "\ufffd" in event.value:
            raise self._fault(event, "a letter is not in UTF-8: save the file as UTF-8")
        try:
            value = scalars.resolve(event.value, event.tag, plain=not event.style)
        except ValueError as error:
            raise self._fault(event, str(error)) from None
        return _Node(value, VALUE_BYTES + len(event.value), 0)

    def _read_list(self, depth: int) -> _Node:
        made = []
        size = VALUE_BYTES
        height = 0
        while not isinstance(event := next(self._events), yaml.SequenceEndEvent):
            node = self._read(event, depth)
            made.append(node.value)
            size = size + node.size
            height = max(height, node.height)
        return _Node(made, size, height + 1)

    def _read_mapping(self, depth: int) -> _Node:
        made = dict[str, Any]()
        lines = dict[str, int]()
        size = VALUE_BYTES
        height = 0
        while not isinstance(event := next(self._events), yaml.MappingEndEvent):
            key = self._read(event, depth)
            node = self._read(next(self._events), depth)
            size = size + key.size + node.size
            height = max(height, node.height)
            if key.value == "<<" and not getattr(event, "style", True):
                self._merge(event, made, node.value)
                continue
            if key.value is None or key.height:
                raise self._fault(event, "a key must be text; a value that begins with { or [ may need quotes")
            name = key.value if isinstance(key.value, str) else json.dumps(key.value)
            if name in lines and self._strict:
                raise self._fault(event, f'the key "{name}" is in line {lines[name]} already: keep one of them')
            made[name] = node.value
            lines[name] = self._line(event.start_mark)
        return _Node(made, size, height + 1)

    def _merge(self, event: Any, made: dict[str, Any], merged: Any) -> None:
        """Apply the YAML merge key `<<`. As in go-yaml v2, and unlike the specification, it overrides earlier keys."""
        for each in reversed(merged if isinstance(merged, list) else [merged]):
            if not isinstance(each, dict):
                raise self._fault(event, "<< takes a mapping, or a list of mappings")
            made.update(each)
