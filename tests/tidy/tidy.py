#!/usr/bin/env python3
"""Rules that no compiler checks: who may include whom, pure cores, sizes, one list of messages.

usage: tidy.py SOURCE_DIR BUILD_DIR
Prints every violation and the longest functions; exits 1 if there is a violation.
"""
import json
import pathlib
import re
import subprocess
import sys

# Folder -> the folders that it may include. A subfolder that is not listed counts as part of its parent.
FLOOR = {"base", "messages", "net"}
TLS = {"net/tls", "net/pem"}
IO, WAL, KV, MVCC = "store/io", "store/wal", "store/kv", "store/mvcc"
MIGRATE, DATA_DIR, ETCD = "store/migrate", "store/data_dir", "store/etcd"
CORE = FLOOR | {"actors/runtime"}
API = "actors/gateway/api"
# The layers of the api: helpers, the request core, services that do not know each other, and the assembly.
API_CORE, API_ASSEMBLY = f"{API}/core", f"{API}/services.c"
API_SERVICES = [f"{API}/{name}" for name in (
    "auth", "cluster", "endpoints", "kv", "lease", "locks", "maintenance", "reports", "status", "watch")]
API_LIBRARIES = {API: f"{API}/libapi_helpers", API_ASSEMBLY: f"{API}/libapi",
                 **{folder: f"{folder}/libapi_{folder.split('/')[-1]}" for folder in (API_CORE, *API_SERVICES)}}
GRPC, WEB, DISCOVERY = "actors/gateway/grpc", "actors/gateway/web", "actors/gateway/discovery"
CLI = FLOOR | TLS | {"client", "client/grpc", "cli", "cli/print"}
MAY_INCLUDE = {
    "base": set(),
    "messages": {"base"},
    "messages/json": {"base", "messages"},
    "messages/yaml": {"base", "messages", "messages/json"},
    "net": {"base", "messages"},
    "net/http": FLOOR,
    "net/pem": FLOOR,
    "net/jwt": FLOOR | {"net/pem"},
    "net/tls": FLOOR | {"net/pem"},
    "net/zmtp": FLOOR | {"net/tls"},

    "store": set(),  # kv_results.h
    IO: {"base", "messages"},
    WAL: {"base", "messages", IO},
    "store/record_log": {"base", "messages", "store", IO},
    KV: {"base", "messages", "store", IO, "store/record_log"},
    MVCC: {"base", "messages", KV},
    MIGRATE: {"base", "messages", IO, KV, MVCC},
    DATA_DIR: {"base", "messages", IO, WAL, KV, MVCC, MIGRATE},
    ETCD: {"base", "messages", IO, MVCC},

    "actors/runtime": FLOOR,
    "actors/election": CORE,
    "actors/replicator": CORE,
    "actors/wal_writer": CORE | {IO, WAL},
    "actors/applier": CORE | {MVCC, MIGRATE, DATA_DIR},
    "actors/lease": CORE,
    "actors/watch": CORE | {MVCC},
    "actors/support/auth": CORE | {"net/jwt"},
    "actors/support/backup": CORE | {IO, MVCC, ETCD},
    "actors/support/curve": CORE | {"net/zmtp"},
    "actors/support/keeper": CORE | {MVCC, MIGRATE, DATA_DIR, ETCD},
    "actors/support/peer": CORE | {"net/tls", "net/zmtp"},
    "actors/support/maintenance": CORE | {MVCC},

    API: CORE | {MVCC, "net/jwt"},
    API_CORE: CORE | {MVCC, API},
    **{service: CORE | {MVCC, API, API_CORE} for service in API_SERVICES},
    API_ASSEMBLY: {API, API_CORE, *API_SERVICES},
    DISCOVERY: CORE | {API},
    GRPC: CORE | {API, DISCOVERY, "net/http"},
    WEB: CORE | {API, DISCOVERY, GRPC, "net/http", "messages/json"},
    "actors/gateway": CORE | {API, DISCOVERY, GRPC, WEB, "net/tls"},
    "actors/gateway/zmq": CORE | {API, "net/tls", "net/zmtp"},

    # `server` itself assembles everything, and may include any folder.
    "server/log": {"base", "messages", "actors/runtime"},
    "server/options": FLOOR | {"server/log", "messages/yaml", "net/http", DISCOVERY, WEB},

    "client": FLOOR | {"net/zmtp"},
    "client/grpc": FLOOR | {"net/tls"},

    "cli/print": FLOOR,
    "cli": CLI - {"cli"} | {"messages/yaml", "net/zmtp"},
    "cli/service/render": FLOOR | {"client"},
    "cli/service/bridge": CLI | {"net/http", "net/zmtp"},
    "cli/service": CLI | {"cli/service/bridge", "cli/service/render", "net/http"},
    "cli/commands": CLI | {IO, ETCD, "cli/service", "messages/yaml", "net/http", "net/zmtp"},
    # `quoralutl salvage` replays the log with the applier.
    "cli/utl": CLI | {IO, WAL, KV, MVCC, MIGRATE, DATA_DIR, ETCD, "net/zmtp", "actors/applier"},
    "cli/utl/man": CLI | {"cli/commands", "cli/utl"},
}
# The layers within a folder, lowest first: subfolder -> the subfolders that it may include. "." is the folder itself.
MAY_INCLUDE_WITHIN = {
    "base": {
        ".": set(),
        "memory": {"."},
        "containers": {"."},
        "encoding": {"."},
        "text": {".", "encoding"},
        "time": {"."},
        "threads": {".", "containers", "time"},
    },
    "messages": {
        ".": set(),
        "json": {"."},
        "yaml": {".", "json"},
        "raft_log": {"."},
        "peer": {".", "raft_log"},
        "actor": {".", "raft_log", "peer"},
        "zmq": {"."},
        "services": {".", "zmq"},
    },
    "store/mvcc": {
        ".": set(),
        "format": {"."},
        "read": {".", "format"},
        "write": {".", "format", "read"},
        "auth": {".", "format", "read", "write"},
        "meta": {".", "format", "read", "write"},
        "maintenance": {".", "format", "read", "write"},
    },
    "server": {
        "log": set(),
        "options": {"log"},
        "man": {"log", "options"},
        "process": {"log", "options"},
        "monitoring": {"log", "options"},
        "security": {"log", "options"},
        "listeners": {"log", "options"},
        "joining": {"log", "options", "listeners"},
        "wiring": {"log", "options", "monitoring", "listeners", "joining"},
        "storage": {"log", "options", "process", "monitoring", "security", "listeners", "joining", "wiring"},
        ".": {"log", "options", "process", "monitoring", "security", "listeners", "joining", "wiring", "storage"},
    },
    "client/native": {
        ".": set(),
        "calls": {"."},
        "connection": {".", "calls"},
        "cache": {".", "calls", "connection"},
        "leases": {".", "calls", "connection"},
        "services": {".", "calls", "connection", "cache", "leases"},
        "watches": {".", "calls", "connection", "cache", "leases"},
        "api": {".", "calls", "connection", "cache", "leases", "services", "watches"},
        "sockets": {".", "calls", "connection", "cache", "leases", "services", "api"},
        "workers": {".", "calls", "connection", "cache", "leases", "services", "api", "sockets"},
        "pools": {".", "calls", "connection", "cache", "leases", "services", "api", "sockets", "workers"},
    },
    "cli/commands": {
        ".": set(),
        "keys": {"."},
        "history": {".", "keys"},
        "transfer": {".", "keys", "history"},
        "leases": {"."},
        "cluster": {"."},
        "console": {"."},
        "migrate": {"."},
        "auth": {".", "cluster"},
        "backup": {".", "cluster"},
        "performance": {".", "leases"},
    },
}
# Shells that open ZeroMQ sockets to other machines set up CURVE on them.
SHELL_EXTRA = {"actors/support/curve"}

# Libraries whose undefined symbols prove that they touch nothing outside.
PURE = [
    "base/libbase", "messages/libmessages", "messages/json/libjson_message", "messages/yaml/libyaml_text",
    "net/libnet", "net/http/libhttp", "net/jwt/libjwt", "net/pem/libpem", "net/tls/libtls", "net/zmtp/libzmtp",
    "store/mvcc/libmvcc", "actors/runtime/libruntime",
    *(f"actors/{name}/lib{name}" for name in ("election", "replicator", "wal_writer", "applier", "lease", "watch")),
    *(f"actors/support/{name}/lib{name}" for name in ("auth", "backup", "curve", "keeper", "peer", "maintenance")),
    *API_LIBRARIES.values(),
    f"{DISCOVERY}/libdiscovery", f"{GRPC}/libgrpc_gateway", f"{WEB}/libweb", "actors/gateway/zmq/libzmq_gateway",
    "server/libserver", "client/native/libnative_client", "cli/service/render/librender",
    "cli/service/bridge/libbridge",
]
IMPURE = re.compile(
    r"^(zmq_(?!gateway_)|zsock_|zactor_|zstr_|zpoller_|zclock_|pthread_|clock_gettime|gettimeofday|time$|sleep|usleep|"
    r"nanosleep|rand$|random$|srand|getrandom|getenv|setenv|open$|open64|fopen|read$|write$|pread|pwrite|fsync|"
    r"fdatasync|rename$|unlink|socket$|bind$|connect$|accept|send$|recv$|poll$|epoll_|fork$|exec|system$|printf$|puts$|"
    r"perror|syslog)")
# Tables are constants (those with pointers end up in .data.rel.ro); writable data would be state
# that all instances share.
WRITABLE = re.compile(r"^\S+ .{7} (\.data|\.bss|\.data\.(?!rel\.ro)\S*|\.bss\.\S*)\s+(\S+)\s+(\S+)$", re.M)
NOT_STATE = ("__", "process_hash_key")  # the sanitizers' own, and the key of base/containers/hash.h, which is set once

# Not bounded by the buffer they write to, not for programs with threads, or without a report of overflow.
BANNED = re.compile(r"(?<![\w.>])(strcpy|strcat|sprintf|vsprintf|gets|strtok|asctime|ctime|gmtime|localtime|setlocale|"
                    r"rand|srand|tmpnam|mktemp|ttyname|gethostbyname|getpwnam|getpwuid|inet_ntoa|atoi|atol|atoll|atof|"
                    r"alloca|setjmp|longjmp)\(")

COMMENT_OR_LITERAL = re.compile(r"""/\*.*?\*/|//[^\n]*|'(?:\\.|[^'\\\n])*'|"(?:\\.|[^"\\\n])*\"""", re.S)
# In a string literal: a JSON member whose value is a printf conversion or is appended later, or whose name is a
# conversion. A complete constant document does not match, and neither does a message like `endpoint "%s": no port`.
HAND_BUILT_JSON = re.compile(
    r'(?<! )\\":(?:\[|\{|\\")*(?:%|"$)|[{,]\\"%s[\w-]*\\":|[{,](?:\\n)?\\"[\w.-]+\\": (?:%|"$)')
MAY_BUILD_JSON = {
    "actors/gateway/web/json_reply.c",  # a constant prefix around the output of the encoder below
    "messages/json/json_write.c",  # the resumable encoder from protobuf to JSON
    "server/log/fatal_shell.c",  # must not allocate
    "server/monitoring/node_pages_shell.c",  # /debug/vars has the line breaks of Go's expvar
}
BARE_FIELD_NUMBER = re.compile(
    r"\b(?:buf_field_\w+|mvcc_kv_field)\([^,;]+,\s*\d+u?\s*,"  # written
    r"|\b(?:field|wire|in)(?:\.|->)number\s*[=!]=\s*[1-9]"  # compared
    r"|\b\d+u? << 3 \|"  # in a tag
    r"|^( +)switch \(\w+(?:\.|->)number\b.*\n(?:\1(?!\}).*\n|\n)*?\1case [1-9]", re.M)

LIBC_FOLDER = "actors/runtime/libc/"

FILE_LINES_MAX = 600
TEST_FILE_LINES_MAX = 1000  # a list of cases
FUNCTION_LINES_MAX = 70
LINE_LENGTH_MAX = 120  # of comments; clang-format holds code to 100

problems = []


def complain(text):
    problems.append(text)


def sources(root):
    listed = subprocess.run(["git", "-C", str(root), "ls-files", "-co", "--exclude-standard", "*.[ch]"],
                            capture_output=True, text=True)
    if listed.returncode == 0 and listed.stdout:
        return [root / name for name in listed.stdout.split()]
    return [p for p in root.rglob("*.[ch]") if "build" not in p.relative_to(root).parts]


def folder_of(name):
    """The file itself or its innermost folder that MAY_INCLUDE lists, or else its top-level folder."""
    listed = (str(folder) for folder in (name, *pathlib.PurePath(name).parents) if str(folder) in MAY_INCLUDE)
    return next(listed, name.split("/")[0])


def check_includes(root, name, text):
    folder = folder_of(name)
    if folder == "tests":
        return
    is_shell = name.endswith(("_shell.c", "_shell.h"))
    allowed = MAY_INCLUDE.get(folder)
    for included in re.findall(r'^#include "([^"]+)"', text, re.M):
        if included.endswith(".pb-c.h"):
            continue
        if name.startswith("client/quoral"):  # is installed, without the tree: finds the others from its own place
            if not ((root / name).parent / included).exists():
                complain(f"{name}: may not include {included}")
            continue
        below = folder_of(included)
        if allowed is not None and below != folder and below not in allowed | (SHELL_EXTRA if is_shell else set()):
            complain(f"{name}: may not include {included}")
        if folder.startswith("actors/") and included.endswith("_shell.h") and not is_shell:
            complain(f"{name}: is a core and may not include {included}")


def check_subfolders(name, text):
    for part, layers in MAY_INCLUDE_WITHIN.items():
        if name.startswith(f"{part}/"):
            own = str(pathlib.PurePath(name).parent.relative_to(part))
            if own not in layers:
                complain(f"{name}: its folder is missing from MAY_INCLUDE_WITHIN")
                continue
            for included in re.findall(rf'^#include "{part}/([^"]+)"', text, re.M):
                if str(pathlib.PurePath(included).parent) not in layers[own] | {own}:
                    complain(f"{name}: may not include {part}/{included}")


def check_api_source(name, text):
    """The request core names no RPC or service, and its private state stays private."""
    folder = folder_of(name)
    if folder == API and name.count("/") > API.count("/") + 1:
        complain(f"{name}: its folder is missing from API_SERVICES")
    if folder == API_CORE:
        for word in re.findall(r"\b(?:METHOD|API_SERVICE)_(?!COUNT\b)\w+", text):
            complain(f"{name}: the request core may not name {word}; add a column to methods.h")
    elif folder != "tests" and "core_private.h" in text and API_CORE in text:
        complain(f"{name}: only the request core may include core_private.h")


def check_api_core_order(root, build):
    """The request core's files call each other in the order that core_private.h explains."""
    order = ("api pages stop behind timeout join read read_turns admit cut_off level write propose renewals access "
             "keys logins recheck calls,write_turns,respond delay members siblings load state stall whole_bytes verdict")
    ranks = {name: rank for rank, names in enumerate(order.split()) for name in names.split(",")}
    for path in sorted((root / API_CORE).glob("api_*.c")):
        if path.stem.removeprefix("api_") not in ranks:
            complain(f"{API_CORE}/{path.name}: add it to the order in core_private.h and check_api_core_order")
    library = build / f"{API_LIBRARIES[API_CORE]}.a"
    text = subprocess.check_output(["nm", "-gA", str(library)], text=True) if library.exists() else ""
    symbols = re.findall(r":(?:api_)?(\w+)\.c\.o:\s*\w* ([TU]) (\w+)$", text, re.M)
    owners = {symbol: name for name, kind, symbol in symbols if kind == "T" and name in ranks}
    for name, _, symbol in symbols:
        if symbol in owners and ranks.get(name, 0) > ranks[owners[symbol]]:
            complain(f"{API_CORE}/api_{name}.c: may not use {symbol} of a higher file (core_private.h)")


def check_api_symbols(build):
    """Each library of the api may only use symbols of the layers that it may include."""
    owners, uses = {}, []
    for folder, library in API_LIBRARIES.items():
        if (build / f"{library}.a").exists():  # check_purity reports a missing one
            symbols = subprocess.check_output(["nm", "-g", str(build / f"{library}.a")], text=True)
            owners.update((symbol, folder) for symbol in re.findall(r"^\w+ \w (\S+)$", symbols, re.M))
            uses += [(folder, symbol) for symbol in set(re.findall(r"^\s+[Uw] (\S+)$", symbols, re.M))]
    for folder, symbol in sorted(uses):
        if owners.get(symbol, folder) not in MAY_INCLUDE[folder] | {folder}:
            complain(f"{folder}: may not use {symbol} of {owners[symbol]}")


def functions(lines):
    """(name, first line, length) of each function: formatted code opens and closes it in column 0."""
    start = None
    for number, line in enumerate(lines, 1):
        if line == "{":
            start = number
        elif line == "}" and start:
            head = start - 1
            while head > 0 and lines[head - 1] and not lines[head - 1].startswith(("}", "#", "/", " *", "\t")):
                if not lines[head - 1].startswith(" "):
                    break
                head -= 1
            match = re.search(r"(?:\bTEST\()?(\w+)[()]", lines[head - 1])
            yield (match.group(1) if match else "?", start, number - start + 1)
            start = None


def check_sizes(name, lines, longest):
    if len(lines) > (TEST_FILE_LINES_MAX if name.startswith("tests/") else FILE_LINES_MAX):
        complain(f"{name}: {len(lines)} lines, is it still one job?")
    for function, line, length in functions(lines):
        longest.append((length, f"{name}:{line} {function}"))
        if length > FUNCTION_LINES_MAX:
            complain(f"{name}:{line}: {function} has {length} lines, at most {FUNCTION_LINES_MAX}")
    table = False
    for number, line in enumerate(lines, 1):
        if "clang-format o" in line:  # off ... on: a table, whose rows stay lines
            table = "clang-format off" in line
        if len(line) > LINE_LENGTH_MAX and not table:
            complain(f"{name}:{number}: {len(line)} columns, at most {LINE_LENGTH_MAX}")
        banned = BANNED.search(line.split("/*")[0])
        if banned and not name.startswith("tests/"):
            complain(f"{name}:{number}: {banned[1]} is banned")
        if re.search(r"\b(TODO|FIXME|XXX)\b", line):
            complain(f"{name}:{number}: unfinished work belongs into an issue")


def check_header(name, text):
    if name.endswith(".h") and "#pragma once" not in text:
        complain(f"{name}: no #pragma once")
    if not name.startswith("tests/") and name.endswith(".h") and not text.startswith("/*"):
        complain(f"{name}: a header begins by saying what it is")


def check_encodings(name, text):
    """JSON goes through base/text/json_writer.h, and field numbers come from messages/field_numbers.h."""
    if name.startswith("tests/"):  # tests spell formats out, so that they do not share the product's mistakes
        return

    def complain_at(match, problem):
        complain(f"{name}:{len(text[:match.end()].splitlines())}: {problem}")

    for token in COMMENT_OR_LITERAL.finditer(text):
        if token[0].startswith('"') and HAND_BUILT_JSON.search(token[0]) and name not in MAY_BUILD_JSON:
            complain_at(token, "JSON is built by hand; use base/text/json_writer.h")
    code = COMMENT_OR_LITERAL.sub(lambda token: re.sub(r".", " ", token[0]), text)
    for match in BARE_FIELD_NUMBER.finditer(code):
        complain_at(match, "a bare protobuf field number; use messages/field_numbers.h")


def check_purity(build):
    for library in PURE:
        archive = build / f"{library}.a"
        if not archive.exists():
            complain(f"{archive}: not built, so its purity is not proved")
            continue
        symbols = subprocess.run(["nm", str(archive)], capture_output=True, text=True, check=True).stdout
        for symbol in re.findall(r"^\s+U (\S+)$", symbols, re.M):
            if IMPURE.match(symbol):
                complain(f"{library}: uses {symbol}, but cores are pure")
        table = subprocess.run(["objdump", "-t", str(archive)], capture_output=True, text=True, check=True).stdout
        for section, size, name in WRITABLE.findall(table):
            if int(size, 16) and name != section and not name.startswith(NOT_STATE):
                complain(f"{library}: writable global {name}")


def defined_symbols(*arguments):
    """Returns (file, symbol) for each global symbol that nm finds defined in these files."""
    listing = subprocess.run(["nm", "-A", "-g", "--defined-only", *arguments], capture_output=True, text=True,
                             check=True).stdout
    return re.findall(r"^(.+):[0-9a-f]+ \w (\w+)", listing, re.M)


def check_libc_symbols(root, build):
    """A definition of a libc symbol replaces it for the whole process, so all of them belong in one folder."""
    path = subprocess.check_output(["cc", "-print-file-name=libc.so.6"], text=True).strip()
    libc = {symbol for _, symbol in defined_symbols("-D", path)}
    source_of = {}
    for entry in json.loads((build / "compile_commands.json").read_text()):
        source = pathlib.Path(entry["file"]).resolve()
        output = pathlib.Path(entry["directory"], re.search(r" -o (\S+)", entry["command"])[1])
        if source.is_relative_to(root.resolve()) and output.exists():
            source_of[str(output)] = str(source.relative_to(root.resolve()))
    product = [output for output, name in source_of.items() if not name.startswith(("tests/", "build/"))]
    found = {(source_of[output], symbol) for output, symbol in defined_symbols(*product) if symbol in libc}
    if not found:
        complain(f"{LIBC_FOLDER}: no definitions of libc symbols were found, so the check for them is broken")
    for name, symbol in sorted(found):
        if not name.startswith(LIBC_FOLDER):
            complain(f"{name}: defines libc's {symbol}, which only {LIBC_FOLDER} may do")


def check_state_machine(build):
    """mvcc may reach LevelDB, files, threads and clocks only through kv's function tables. libkv as a whole is not
    pure, so this follows mvcc's references from object file to object file, as the linker would."""
    defined_in, references = {}, {}
    for archive in (*build.glob("store/*/lib*.a"), *build.glob("base/lib*.a"), build / "messages/libmessages.a"):
        symbols = subprocess.run(["nm", "-A", "-g", str(archive)], capture_output=True, text=True, check=True).stdout
        for member, kind, symbol in re.findall(r"^.*\.a:(\S+)\.o:\s*[0-9a-f]* (\w) (\S+)$", symbols, re.M):
            source = f"{archive.parent.relative_to(build)}/{member}"
            if kind == "U":
                references.setdefault(source, []).append(symbol)
            else:
                defined_in[symbol] = source
    pending = [[source] for source in references if source.startswith(f"{MVCC}/")]
    seen = {chain[0] for chain in pending}
    while pending:
        chain = pending.pop()
        for symbol in references.get(chain[-1], []):
            source = defined_in.get(symbol, "")
            is_lock = chain[-1].startswith(f"{KV}/") and symbol.startswith("pthread_mutex_")  # shared with readers
            if (IMPURE.match(symbol) and not is_lock) or symbol.startswith("leveldb_") or source.startswith(f"{IO}/"):
                complain(f"{' -> '.join(chain)}: uses {symbol}, but the state machine is pure")
            elif source and source not in seen:
                seen.add(source)
                pending.append([*chain, source])


def check_messages(root):
    kinds = set(re.findall(r"X\((\w+)\)", (root / "messages/actor/kinds.h").read_text())) - {"kind"}
    wired = set(re.findall(r"MSG_(\w+)", (root / "actors/runtime/wiring.c").read_text()))
    runtime = {"CREDIT", "STOP", "DISK_WRITE", "DISK_DONE", "LINK", "FRAME", "CLOSED"}
    for kind in sorted(kinds - wired - runtime):
        complain(f"messages/actor/kinds.h: {kind} has no edge in actors/runtime/wiring.c")
    for kind in sorted(wired - kinds):
        complain(f"actors/runtime/wiring.c: {kind} is not in messages/actor/kinds.h")


def check_type_names(root):
    """A type name has one meaning. Files in older.txt predate this rule, so only they may share a name."""
    older = set((root / "tests/tidy/older.txt").read_text().split())
    owners = {}
    for path in sources(root):
        name = str(path.relative_to(root))
        if path.exists() and not name.startswith(("tests/", "client/examples/")):
            for type_name in re.findall(r"^(?:\}|typedef .*[\w}]) (\w+_t);", path.read_text(), re.M):
                owners.setdefault(type_name, set()).add(name)
    for type_name, names in sorted(owners.items()):
        if len(names) > 1 and names - older:
            complain(f"{type_name} is defined in {' and '.join(sorted(names))}")


def check_executable(root):
    """./dev and people start these by their names."""
    for path in (root / "tests").rglob("*.py"):
        if path.read_bytes().startswith(b"#!") and not path.stat().st_mode & 0o100:
            complain(f"{path.relative_to(root)}: begins with #! and is not executable")


def main():
    root, build = pathlib.Path(sys.argv[1]), pathlib.Path(sys.argv[2])
    longest = []
    for path in sources(root):
        if not path.exists():
            continue
        name = str(path.relative_to(root))
        text = path.read_text()
        lines = text.splitlines()
        check_includes(root, name, text)
        check_subfolders(name, text)
        check_api_source(name, text)
        check_header(name, text)
        check_encodings(name, text)
        check_sizes(name, lines, longest)
    check_purity(build)
    check_state_machine(build)
    check_libc_symbols(root, build)
    check_api_symbols(build)
    check_api_core_order(root, build)
    check_messages(root)
    check_type_names(root)
    check_executable(root)
    print("longest functions:")
    for length, where in sorted(longest, reverse=True)[:10]:
        print(f"  {length:3} {where}")
    for problem in problems:
        print(problem)
    print(f"{len(longest)} functions, {len(problems)} problems")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
