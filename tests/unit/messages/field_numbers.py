"""Compares messages/field_numbers.cmake with protoc, on our .proto files and on seeded random ones.

Usage: field_numbers.py CMAKE PROTOC MESSAGES_DIRECTORY GENERATED_HEADER
"""

import os
import random
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path

from google.protobuf import descriptor_pb2

CMAKE, PROTOC = sys.argv[1:3]
MESSAGES, HEADER = map(Path, sys.argv[3:5])
SEED = int(os.environ.get("QUORAL_SEED", "1"))
RANDOM_FILES = 100

SEPARATORS = [" "] * 12 + [
    "\n", "\t", "  ", "\r\n", "/**/", "/***/", " /* message A { int32 a = 1; } ** / // ' */ ",
    ' // } " /* [ int32 b = 2; \\\n',
]
STRINGS = ['"a"', '"} // ; ["', "'/* \" $'", r'"\" int32 c = 3; \\"']
WORDS = ["key", "range_end", "memberID", "TTL", "peerURLs", "KVList", "message", "option", "enum", "reserved", "v3"]
REJECTED = [
    "message A { map<string, int32> a = 1; }",
    "message A { optional group B = 1 { optional int32 c = 2; } }",
    "message A { extensions 5 to 9; }",
    "extend A { optional int32 b = 5; }",
    "message A { option (b) = { c: 1 }; }",
    "message A { int32 a = 1 [(b) = { c: [1] }]; }",
    "message A { int32 a = 1 }",
    "message A { int32 a = 1;",
    "message A { int32 a = 1; } }",
    "message A { int32 a = 1; } message",
    "message A { /* int32 a = 1; }",
    "int32 a = 1;",
    "message A { int32 b_c = 1; message B { int32 c = 2; } }",  # both would be PB_A_B_C
]


def upper_snake(name: str) -> str:
    return re.sub(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", "_", name.replace("URLs", "Urls")).upper()


def fields_of(prefix: str, messages: Iterable[descriptor_pb2.DescriptorProto]) -> Iterator[tuple[str, int]]:
    for message in messages:
        scope = f"{prefix}_{upper_snake(message.name)}"
        yield from ((f"{scope}_{upper_snake(field.name)}", field.number) for field in message.field)
        yield from fields_of(scope, message.nested_type)


def compare(header: Path, root: Path, scratch: Path) -> None:
    """Checks that the header has exactly the fields that protoc finds in the files under `root`."""
    output = scratch / "descriptors"
    subprocess.run([PROTOC, "-I", root, "-o", output, *sorted(root.rglob("*.proto"))], check=True)
    expected: list[tuple[str, int]] = []
    for file in descriptor_pb2.FileDescriptorSet.FromString(output.read_bytes()).file:
        expected += fields_of("PB_NATIVE" if file.name == "native.proto" else "PB", file.message_type)
    found = [
        (name, int(number, 8 if re.match(r"0\d", number) else 0))
        for name, number in re.findall(r"(\w+) = (\w+),", header.read_text())
    ]
    assert expected and sorted(found) == sorted(expected), f"seed {SEED}: {set(found) ^ set(expected)}"


def generate(root: Path) -> subprocess.CompletedProcess[str]:
    (root / "run.cmake").write_text(
        f'cmake_minimum_required(VERSION 3.22)\ninclude("{MESSAGES}/field_numbers.cmake")\n'
        f'file(GLOB protos "{root}/*.proto")\nwrite_field_numbers("{root}/header.h" ${{protos}})\n'
    )
    return subprocess.run([CMAKE, "-P", root / "run.cmake"], capture_output=True, text=True)


class RandomProtos:
    """Makes valid files as lists of tokens. All names end in a serial number, except some that are keywords."""

    def __init__(self) -> None:
        self.random = random.Random(SEED)
        self.serial = 0

    def name(self) -> str:
        self.serial += 1
        return f"{self.random.choice(WORDS)}{self.serial}"

    def field(self, labels: list[str], name: str = "") -> list[str]:
        choice = self.random.choice
        self.serial += 1
        number = choice(["{}", "{}", "{:#x}", "0{:o}"]).format(20000 + self.serial)
        kind = choice(["int64", "bytes", "Shared", "test . Shared", ". test . Shared"])
        options = choice([[], [], ["[", "deprecated", "=", "true", ",", "json_name", "=", choice(STRINGS), "]"]])
        return [*f"{choice(labels)} {kind} {name or self.name()} = {number}".split(), *options, ";"]

    def enum(self) -> list[str]:
        values = f"{self.name()} = 0 ; {self.name()} = - 1 [ deprecated = true ] ; {self.name()} = 0x10 ;"
        return f"enum {self.name()} {{ option deprecated = true ; {values} reserved 7 ; }}".split()

    def message(self, depth: int) -> list[str]:
        tokens = ["message", self.name(), "{", *self.field([""], self.random.choice(WORDS[:-1]))]
        for _ in range(self.random.randrange(6)):
            kind = self.random.randrange(8)
            if kind == 0 and depth < 3:
                tokens += self.message(depth + 1)
            elif kind == 1:
                tokens += self.enum()
            elif kind == 2:
                tokens += ["oneof", self.name(), "{", *self.field([""]), *self.field([""]), "}"]
            elif kind == 3:
                tokens += ["reserved", f'"{self.name()}"', ";", ";"]
            else:
                tokens += self.field(["", "repeated", "optional"])
        return tokens + self.random.choice([[], "option deprecated = true ; reserved 1 , 3 to 5 ;".split()]) + ["}"]

    def file(self) -> str:
        tokens = 'syntax = "proto3" ; package test ; import "shared.proto" ; option go_package ='.split()
        tokens += [self.random.choice(STRINGS), ";", *self.enum(), *self.message(0), *self.message(0)]
        tokens += f"""service {self.name()} {{ rpc A ( Shared ) returns ( stream Shared ) ;
                      rpc B ( Shared ) returns ( Shared ) {{ option deprecated = true ; }} }}""".split()
        text = ""
        for token in tokens:
            needs_space = text[-1:].isalnum() and token[0].isalnum()
            text += self.random.choice(SEPARATORS + ([] if needs_space else [""] * 8)) + token
        return text


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        scratch = Path(directory)
        compare(HEADER, MESSAGES, scratch)

        protos = RandomProtos()
        (scratch / "shared.proto").write_text('syntax = "proto3"; package test; message Shared {}')
        for name in ["native", *range(RANDOM_FILES)]:
            (scratch / f"{name}.proto").write_text(protos.file())
        result = generate(scratch)
        assert result.returncode == 0, f"seed {SEED}: {result.stderr}"
        compare(scratch / "header.h", scratch, scratch)

    for text in REJECTED:
        with tempfile.TemporaryDirectory() as directory:
            (Path(directory) / "bad.proto").write_text(text)
            result = generate(Path(directory))
            assert result.returncode != 0 and re.search(r"unsupported\s+syntax|two\s+fields", result.stderr), text


if __name__ == "__main__":
    main()
