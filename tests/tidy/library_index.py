"""Lists the public names of the C and Python libraries with their first sentences, for reference.py.

Clang reads the headers, and the Python package is imported. Links have no line numbers, which every edit would change.
"""
import ast
import enum
import importlib
import inspect
import json
import pathlib
import re
import shutil
import subprocess
import sys
from typing import Any, Iterable, Iterator

ROOT = pathlib.Path(__file__).resolve().parents[2]
PYTHON_MODULES = ("quoral", "quoral.aio", "quoral.testing")
ASYNC_RESULT = r"asyncio\.Future|Opening|Async"  # return types that are awaited, although the method is no coroutine


def listed(label: str, parts: Iterable[str]) -> str:
    """Returns a line that continues a list item, or nothing if there are no parts."""
    names = ", ".join(f"`{part}`" for part in parts)
    return f"  {label}: {names}." if names else ""


def entry(name: str, path: pathlib.Path, text: str, label: str = "", parts: Iterable[str] = ()) -> str:
    """Returns the list item for a name. `parts` are its fields or values, which follow the first sentence of `text`."""
    source = path.relative_to(ROOT)
    sentence = re.match(r".+?\.(?= |$)", " ".join(text.partition("\n\n")[0].split()))
    if not sentence:
        sys.exit(f"{source}: {name} is public, so it needs a comment or docstring that starts with a full sentence.")
    summary = re.sub(r"`[^`]*`|\*?\b\w+(?:\.\w+)*_\w+", lambda code: f"`{code[0].strip('`')}`", sentence[0])
    return f"- [`{name}`](../../{source}): {summary}\n{listed(label, parts)}".rstrip()


# ---- C ----

def declarations(header: pathlib.Path) -> list[Any]:
    """Returns the nodes of Clang's syntax tree for the header itself, without those of the files that it includes."""
    # Debian's clang-tidy brings its compiler, but does not put it into PATH under this name.
    linter = pathlib.Path(shutil.which("clang-tidy") or "/usr/bin/clang-tidy").resolve()
    clang = shutil.which("clang") or shutil.which("clang", path=linter.parent)
    if not clang:
        sys.exit("Cannot read the C headers, because clang is not installed. Run ./dev check once to install it.")
    command = [clang, "-fsyntax-only", "-fparse-all-comments", "-Xclang", "-ast-dump=json", str(header)]
    nodes = json.loads(subprocess.check_output(command))["inner"]
    return [node for node in nodes
            if "offset" in node["loc"] and "includedFrom" not in node["loc"] and not node.get("isImplicit")]


def children(node: Any, *kinds: str) -> list[Any]:
    return [child for child in node.get("inner", []) if child["kind"] in kinds]


def comment(node: Any) -> str:
    return node.get("text") or " ".join(map(comment, children(node, "FullComment", "ParagraphComment", "TextComment")))


def header_entries(header: pathlib.Path) -> Iterator[str]:
    # `typedef struct {...} name;` is two nodes, and the first lies within the second.
    nodes = declarations(header)
    while nodes:
        body = node = nodes.pop(0)
        if nodes and nodes[0]["kind"] == "TypedefDecl" and nodes[0]["range"]["begin"]["offset"] < body["loc"]["offset"]:
            node = nodes.pop(0)
        label = "Values" if body["kind"] == "EnumDecl" else "Fields"
        parts = [child["name"] for child in children(body, "FieldDecl", "EnumConstantDecl")]
        if "name" in node:
            yield entry(node["name"], header, comment(node), label, parts)
        else:
            yield from (entry(constant, header, comment(node)) for constant in parts)


def c_names() -> Iterator[str]:
    for name in re.findall(r'^#include "(.*)"', (ROOT / "client/quoral.h").read_text(encoding="utf-8"), re.M):
        yield f"\n## {name}\n"
        yield from header_entries(ROOT / "client" / name)


# ---- Python ----

def is_ours(item: Any) -> bool:
    return str(item.__module__).startswith("quoral.")


def attributes(cls: type) -> list[str]:
    """Returns the public attributes that a class or its bases annotate, or assign to `self`."""
    names = []
    for base in filter(is_ours, cls.__mro__):
        names += [node.attr for node in ast.walk(ast.parse(inspect.getsource(base))) if isinstance(node, ast.Attribute)
                  and isinstance(node.ctx, ast.Store) and ast.unparse(node.value) == "self"]
        names += inspect.get_annotations(base)
    return [name for name in dict.fromkeys(names) if not name.startswith("_")]


def python_entry(name: str, item: Any, label: str = "", parts: Iterable[str] = ()) -> str:
    # A method may inherit its docstring, but that of a base class would not describe a class.
    text = item.__doc__ if inspect.isclass(item) else inspect.getdoc(item)
    return entry(name, pathlib.Path(inspect.getfile(inspect.unwrap(item))), text or "", label, parts)


def members(cls: type) -> dict[str, Any]:
    """Returns the public properties and methods by name. A method's name ends with parentheses."""
    # dir() would leave out the methods of an enum.
    names = {name for base in filter(is_ours, cls.__mro__) for name in vars(base) if not name.startswith("_")}
    found = {}
    for name in sorted(names):
        item = getattr(cls, name)
        if isinstance(item, property):
            found[name] = item.fget
        elif inspect.isroutine(item):
            found[name + "()"] = item
    return found


def class_entries(name: str, cls: type) -> Iterator[str]:
    if issubclass(cls, enum.Enum):
        yield python_entry(name, cls, "Values", cls.__members__)
    else:
        yield python_entry(name, cls, "Attributes", attributes(cls))
    yield from (python_entry(f"{name}.{member}", item) for member, item in members(cls).items())


def asyncio_entries(name: str, cls: type, synchronous: type) -> Iterator[str]:
    """Lists only how an asyncio class differs from the synchronous class of the same name."""
    own, others = members(cls), members(synchronous)
    missing = [member for member in (*attributes(synchronous), *others) if member not in (*attributes(cls), *own)]
    described, coroutines = [], []
    for member, item in own.items():
        if member not in others:
            described.append(member)
            continue
        signature, other = inspect.signature(item), inspect.signature(others[member])
        missing += [f"{member[:-2]}({argument}=)" for argument in other.parameters
                    if argument not in signature.parameters and not argument.startswith("_")]
        if inspect.iscoroutinefunction(item):
            coroutines.append(member)
        elif re.match(ASYNC_RESULT, str(signature.return_annotation)):
            described.append(member)
    added = [attribute for attribute in attributes(cls) if attribute not in attributes(synchronous)]
    yield python_entry(name, cls, "Attributes", added)
    yield from filter(None, [listed("Coroutines", coroutines), listed("Not available", missing)])
    # Every member needs a docstring, also one that is not described here.
    entries = {member: python_entry(f"{name}.{member}", item) for member, item in own.items()}
    yield from (entries[member] for member in described)


def python_names() -> Iterator[str]:
    sys.path.insert(0, str(ROOT / "client/python/src"))
    for module in map(importlib.import_module, PYTHON_MODULES):
        exports = {name: getattr(module, name) for name in sorted(module.__all__, key=str.lower)}
        yield f"\n## {module.__name__}"
        if module.__name__ == "quoral.aio":
            yield "\nEach class has the members of its synchronous version above. Only the differences are listed."
        functions = [python_entry(f"{name}()", item) for name, item in exports.items() if not inspect.isclass(item)]
        if functions:
            yield from ["", *functions]
        for name, item in exports.items():
            if inspect.isclass(item):
                yield f"\n### {module.__name__}.{name}\n"
                synchronous = getattr(sys.modules["quoral"], name, item) if module.__name__ == "quoral.aio" else item
                if synchronous is item:
                    yield from class_entries(name, item)
                else:
                    yield from asyncio_entries(name, item, synchronous)
