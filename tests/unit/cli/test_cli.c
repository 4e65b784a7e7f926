/* cli: whole command lines without a server, and answers in every output format. */
#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "cli/commands/commands.h"
#include "cli/service/service_health.h"
#include "tests/support/test.h"
#include "tests/unit/virtual_clock.h"

#define COUNT(array) (sizeof(array) / sizeof(array)[0])

typedef struct {
    int code;
    char *out;
    char *err;
} result_t;

/* Runs `quoralctl line` with this as its standard input; words are separated by spaces. */
static result_t run_with(const char *line, const char *input)
{
    result_t result = {0};
    size_t out_size = 0;
    size_t err_size = 0;
    char *env[] = {NULL};
    strings_t words = {0};
    char *copy = strdup(line);
    strings_add(&words, "quoralctl");
    for (char *word = strtok(copy, " "); word != NULL; word = strtok(NULL, " ")) {
        strings_add(&words, word);
    }
    free(copy);
    FILE *in = tmpfile();
    fputs(input, in);
    rewind(in);
    FILE *out = open_memstream(&result.out, &out_size);
    FILE *err = open_memstream(&result.err, &err_size);
    result.code = cli_run(words.items, words.n, env, in, out, err);
    fclose(in);
    fclose(out);
    fclose(err);
    strings_deinit(&words);
    return result;
}

static result_t run(const char *line)
{
    return run_with(line, "");
}

static void free_result(result_t *result)
{
    free(result->out);
    free(result->err);
}

static const struct {
    const char *line;
    int code;
    const char *err; /* the beginning */
} error_cases[] = {
    {"put", 128, "Error: put command needs 1 argument and input from stdin or 2 arguments\n"},
    {"put a", 128, "Error: put command needs 1 argument and input from stdin or 2 arguments\n"},
    {"p a b --lease=zz", 128,
     "Error: bad lease ID (strconv.ParseInt: parsing \"zz\": invalid syntax), expecting ID in "
     "Hex\n"},
    {"get a --order=up", 4,
     "Warning: \"up\" is not a valid value for --order (sort order: ASCEND or DESCEND)\nError: bad "
     "sort order up\n"},
    {"get a --sort-by=size", 4,
     "Warning: \"size\" is not a valid value for --sort-by (sort field: CREATE, KEY, MODIFY, VALUE "
     "or "
     "VERSION)\nError: bad sort target size\n"},
    {"member list --consistency=x", 4,
     "Warning: \"x\" is not a valid value for --consistency (l (linearizable) or s (serializable: "
     "needs no quorum, "
     "but may be stale))\nError: unknown consistency flag \"x\"\n"},
    {"get a -w xml", 4,
     "Warning: \"xml\" is not a valid value for --write-out (output format: fields, json, "
     "protobuf, simple or "
     "table)\nError: unsupported output format\n"},
    {"get a --nosuch", 1, "Error: unknown flag: --nosuch\nUsage:\n"},
    {"get a --endpoints=", 2, "Error: etcdclient: no available endpoints\n"},
    {"get a --endpoints=2379", 2,
     "Error: invalid endpoint \"2379\": the host is missing; use the form 127.0.0.1:2379\n"},
    {"get a --endpoints=tcp://127.0.0.1:2381", 2,
     "Error: invalid endpoint \"tcp://127.0.0.1:2381\": it is a ZeroMQ address; an endpoint is a "
     "member's client "
     "URL, as in http://127.0.0.1:2379\n"},
    {"get a --endpoints=infra1=http://127.0.0.1:12380", 2,
     "Error: invalid endpoint \"infra1=http://127.0.0.1:12380\": it starts with NAME=, which is "
     "the format of "
     "--initial-cluster; an endpoint is a member's client URL"},
    {"user add :x", 128, "Error: empty user name is not allowed\n"},
    {"role grant-permission r run a", 128, "Error: invalid permission type: run\n"},
    {"get a --cacert=/no/such", 128, "Error: open /no/such: no such file or directory\n"},
    {"get a --cert=", 128, "Error: empty string is passed to --cert option\n"},
    {"get a --cert=x", 128, "Error: KeyFile and CertFile must both be present[key: , cert: x]\n"},
    {"get a --key=x", 128, "Error: KeyFile and CertFile must both be present[key: x, cert: ]\n"},
    {"make-mirror a:1 --dest-key=x", 128,
     "Error: KeyFile and CertFile must both be present[key: x, cert: ]\n"},
    {"get a -d example.org", 4, "Error: --discovery-srv: DNS discovery is not supported yet\n"},
    {"nosuch", 1,
     "Error: unknown command \"nosuch\" for \"quoralctl\"\nRun 'quoralctl --help' for "
     "usage.\n"},
    {"init", 1, "Error: unknown command \"init\" for \"quoralctl\"; to create a cluster secret"},
    {"c", 1,
     "Error: unknown command \"c\" for \"quoralctl\"\n\nDid you mean this?\n\tcompaction\n"
     "\tcheck\n\tcompletion\n\tcredentials\n\tconsole\n\nRun"},
    {"snapshot save", 128, "Error: snapshot save expects one argument\n"},
    {"member add", 128, "Error: member name not provided\n"},
    {"member add x", 128, "Error: member peer urls not provided\n"},
    {"member add x --peer-urls=", 128, "Error: member peer urls not provided\n"},
    {"member add x y", 128, "Error: too many arguments\n"},
    {"member add x http://a:1 HTTPS://b:1", 128,
     "Error: too many arguments, did you mean --peer-urls=http://a:1, did you mean "
     "--peer-urls=HTTPS://b:1\n"},
    {"member add x --peer-urls=http://a:1,b", 1,
     "Warning: \"b\" is not a valid peer URL; use the form http://HOST:PORT\nError: URL scheme "
     "must be http, https, "
     "unix, or unixs: b\n"},
    {"member update 1 --peer-urls=127.0.0.1:12380", 1,
     "Warning: \"127.0.0.1:12380\" is not a valid peer URL; use the form "
     "http://127.0.0.1:12380\nError: parse "
     "\"127.0.0.1:12380\": first path segment in URL cannot contain colon\n"},
    {"member update 1 --peer-urls=http:/127.0.0.1:12380", 1,
     "Warning: \"http:/127.0.0.1:12380\" is not a valid peer URL; use the form "
     "http://HOST:PORT\nError: URL address "
     "does not have the form \"host:port\": http:/127.0.0.1:12380\n"},
    {"member add x --peer-urls=b -w xml", 4,
     "Warning: \"xml\" is not a valid value for --write-out"},
    {"member remove", 128, "Error: member ID is not provided\n"},
    {"member rem 1 2", 128, "Error: member ID is not provided\n"},
    {"member promote -- -1", 128,
     "Error: bad member ID arg (strconv.ParseUint: parsing \"-1\": invalid syntax), "
     "expecting ID in Hex\n"},
    {"member update zz", 128,
     "Error: bad member ID arg (strconv.ParseUint: parsing \"zz\": invalid syntax), "
     "expecting ID in Hex\n"},
    {"member update 1", 128, "Error: member peer urls not provided\n"},
    {"member update 1 --peer-urls=http://a:x", 1,
     "Error: parse \"http://a:x\": invalid port \":x\" after host\n"},
    {"move-leader", 128, "Error: move-leader command needs 1 argument\n"},
    {"move-leader 1 --endpoints=", 2, "Error: etcdclient: no available endpoints\n"},
    {"service list a b", 128,
     "Error: service list command needs at most 1 argument: the service\n"},
    {"service list a/b", 128,
     "Error: service \"a/b\" must be 1 to 255 printable characters without a slash\n"},
    {"service watch", 128, "Error: service watch command needs 1 argument: the service\n"},
    {"service drain a", 128,
     "Error: service drain command needs 2 arguments: the service and its instance\n"},
    {"service deregister a", 128,
     "Error: service deregister command needs 2 arguments: the service and its instance\n"},
    {"service run --name=a --addr=b", 128, "Error: service run command needs a program\n"},
    {"service register --name=a --addr=b c", 128,
     "Error: service register command needs no arguments\n"},
    {"service run --addr=b -- true", 128,
     "Error: --name \"\" must be 1 to 255 printable characters without a slash\n"},
    {"service run --name=a --name=b --addr=c -- true", 128, "Error: --name is repeated"},
    {"service register --name=a --addr=b --addr=c", 128, "Error: --addr is repeated"},
    {"service run --name=a --proxy=b --proxy=c -- true", 128, "Error: --proxy is repeated"},
    {"service run --name=a --forward=b --forward=c -- true", 128, "Error: --forward is repeated"},
    {"service run --name=a -- true", 128, "Error: service run command needs --addr\n"},
    {"service run --name=a --addr=b --instance=a/b -- true", 128,
     "Error: --instance \"a/b\" must be 1 to 255 printable characters without a slash\n"},
    {"service run --name=a --addr=b --health-interval=0s -- true", 128, "Error: --health-interval"},
    {"service run --name=a --addr=b --health-timeout=0s -- true", 128, "Error: --health-timeout"},
    {"service run --name=a --addr=b --health=true --health-tcp=a:1 -- true", 128,
     "Error: use only one of --health, --health-http and --health-tcp\n"},
    {"service run --name=a --addr=b --health-http= -- true", 128,
     "Error: --health-http is invalid: it must begin with http:// or https://\n"},
    {"service register --name=a --addr=b --health-tcp=a", 128,
     "Error: --health-tcp is invalid: the port is missing\n"},
    {"service run --name=a --forward=https://127.0.0.1:1 -- true", 128,
     "Error: --forward: it must be an http URL on the loopback interface"},
    {"service run --name=a --forward=x --concurrency=0 -- true", 128,
     "Error: --concurrency must be between 1 and 1024\n"},
    {"service run --name=a --addr=b --concurrency=2 -- true", 128,
     "Error: --concurrency needs --forward or --proxy\n"},
    {"service run --name=a --proxy=x --forward=x -- true", 128, "Error: use only one of --proxy"},
    {"service run --name=a --proxy=http://127.0.0.1:1/?a -- true", 128,
     "Error: --proxy: it is a base URL"},
    {"service register --name=a --forward=x", 128, "Error: --forward needs a program"},
    {"service layout add a/", 128, "Error: service layout add command needs 2 arguments"},
    {"service layout add a/ consul", 128,
     "Error: cannot add the layout \"consul\" for the prefix \"a/\": the layout is not"},
    {"service layout add /services/a go-zero", 128,
     "Error: cannot add the layout \"go-zero\" for the prefix \"/services/a/\": the prefix "
     "overlaps"},
    {"service layout remove", 128, "Error: service layout remove command needs 1 argument"},
    {"service ru", 128, "Error: service run command needs a program"},
    {"service reg a", 128, "Error: service register command needs no arguments"},
    {"service res a", 128, "Error: service resume command needs 2 arguments"},
    {"service s", 128, "Error: service shards command needs 1 argument"},
    {"service l a b", 128, "Error: service list command needs at most 1 argument"},
    {"service run --name=a --addr=b --health-retries=0 -- true", 128,
     "Error: --health-retries must be at least 1, not 0\n"},
    {"service list a --native-endpoints=x", 128, "Error: endpoint \"x\": expected HOST:PORT\n"},
    {"service list --native-curve-secret-key=a", 128,
     "Error: --native-curve-secret-key and --native-curve-server-key must be given together\n"},
    {"service drain a b --native-curve-server-key=a", 128,
     "Error: --native-curve-secret-key and --native-curve-server-key must be given together\n"},
    {"service list --native-curve-secret-key=/nowhere/a --native-curve-server-key=/nowhere/b", 128,
     "Error: --native-curve-secret-key: /nowhere/a: No such file or directory\n"},
    {"service watch a --native-curve-secret-key=/dev/null --native-curve-server-key=/nowhere/b",
     128, "Error: --native-curve-secret-key: /dev/null: not a regular file\n"},
    {"keygen", 128, "Error: keygen command needs 1 argument: the file to write\n"},
    {"keygen a b", 128, "Error: keygen command needs 1 argument: the file to write\n"},
    {"keygen /nowhere/at/all/a", 1, "Error: /nowhere/at/all/a_secret: No such file or directory\n"},
    {"keygen a --peer-urls=http://a", 1, "Error: URL"},
    {"keygen a --name=it's", 1,
     "Error: --name and --peer-urls must be printable ASCII without quotes\n"},
    {"endpoint hashkv --rev=x", 1,
     "Error: invalid argument \"x\" for \"--rev\" flag: strconv.ParseInt: parsing \"x\": "
     "invalid syntax\nUsage:\n"},
    {"completion tcsh", 1,
     "Warning: the supported shells are bash, zsh, fish and powershell\nError: invalid argument "
     "\"tcsh\" for "
     "\"quoralctl completion\"\n"},
    {"watch --", 128, "Error: bad number of arguments (found separator --, but no commands)\n"},
    {"txn x", 128, "Error: txn command does not accept argument\n"},
    {"get a --endpoints=DEAD --command-timeout=200ms", 1,
     "Warning: DEAD: connection refused\nError: context deadline exceeded\n"},
    {"member remove 1 --endpoints=DEAD --command-timeout=200ms", 1,
     "Warning: DEAD: connection refused\nError: context deadline exceeded\n"},
    {"move-leader 1 --endpoints=DEAD --command-timeout=200ms", 1,
     "Warning: DEAD: connection refused\nError: context deadline exceeded\n"},
    {"endpoint hashkv --endpoints=DEAD,DEAD --command-timeout=200ms", 1,
     "Warning: DEAD: connection refused\n"
     "Failed to get the hash of endpoint DEAD (context deadline exceeded)\n"
     "Warning: DEAD: connection refused\n"
     "Failed to get the hash of endpoint DEAD (context deadline exceeded)\n"
     "Error: context deadline exceeded\n"},
    {"endpoint hashkv --cluster --endpoints=DEAD --command-timeout=200ms", 1,
     "Warning: DEAD: connection refused\n"
     "Error: failed to fetch endpoints from etcd cluster member list: context deadline "
     "exceeded\n"},
};

/* A port that is taken and not listened on. */
static int take_port(char *address, size_t size)
{
    struct sockaddr_in bound = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t bound_size = sizeof bound;
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&bound, sizeof bound), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&bound, &bound_size), 0);
    snprintf(address, size, "127.0.0.1:%d", ntohs(bound.sin_port));
    return fd;
}

/* The text with this address for each DEAD. */
static char *with_dead(const char *text, const char *address)
{
    char *result = NULL;
    size_t size = 0;
    FILE *out = open_memstream(&result, &size);
    const char *found = NULL;
    while ((found = strstr(text, "DEAD")) != NULL) {
        fprintf(out, "%.*s%s", (int)(found - text), text, address);
        text = found + strlen("DEAD");
    }
    fputs(text, out);
    fclose(out);
    return result;
}

FIXTURE(virtual_clock_set_up, virtual_clock_tear_down)

TEST(errors_have_their_text_and_code)
{
    char dead[32];
    int closed = take_port(dead, sizeof dead);
    for (size_t i = 0; i < COUNT(error_cases); i++) {
        char *line = with_dead(error_cases[i].line, dead);
        char *err = with_dead(error_cases[i].err, dead);
        result_t result = run(line);
        assert_int_equal(result.code, error_cases[i].code);
        assert_true(strlen(result.err) >= strlen(err));
        assert_memory_equal(result.err, err, strlen(err));
        assert_string_equal(result.out, "");
        free_result(&result);
        free(line);
        free(err);
    }
    close(closed);
}

TEST(a_wrong_comparison_is_shown_a_right_one)
{
    result_t result = run_with("txn --endpoints=unix:///nowhere", "value(a) == 1\n\n\n\n");
    const char *last = strstr(result.err, "Error: malformed comparison: value(a) ***");
    assert_non_null(last);
    assert_string_equal(strchr(last, '\n'), "\n");
    assert_non_null(strstr(result.err, "use the form value(\"a\") = \"1\"\nError: "));
    assert_int_equal(result.code, EXIT_INVALID_INPUT);
    free_result(&result);
}

TEST(a_wrong_flag_is_told_where_the_others_are)
{
    result_t result = run("get --nothing");
    assert_non_null(
        strstr(result.err, "Run \"quoralctl options\" to list the flags that apply to every"));
    free_result(&result);
}

/* Without a buffer the failure is over before the last flush, as it is for commands that flush as they go. */
TEST(output_that_cannot_be_written_is_an_error)
{
    static const struct {
        int buffering;
        const char *err;
    } cases[] = {{_IOFBF, "Error: cannot write the output: No space left on device\n"},
                 {_IONBF, "Error: cannot write the output\n"}};
    for (size_t i = 0; i < COUNT(cases); i++) {
        char *text = NULL;
        size_t size = 0;
        char *words[] = {(char[]){"quoralctl"}, (char[]){"version"}, NULL};
        FILE *out = fopen("/dev/full", "w");
        FILE *err = open_memstream(&text, &size);
        setvbuf(out, NULL, cases[i].buffering, 0);
        assert_int_equal(cli_run(words, 2, words + 2, stdin, out, err), 1);
        fclose(out);
        fclose(err);
        assert_string_equal(text, cases[i].err);
        free(text);
    }
}

TEST(help_and_version_need_no_server)
{
    static const struct {
        const char *line;
        const char *contains;
    } cases[] = {
        {"version", "API version: 3.7\n"},
        {"ver", "quoralctl version: "},
        {"", "Usage:\n  quoralctl <command>"},
        {"--help", "Keys and values:"},
        {"--help", "Service discovery:\n  service "},
        {"lease", "timetolive"},
        {"help get", "--print-value-only"},
        {"get -h", "Usage:\n  quoralctl get "},
        {"endpoint health --help", "--cluster"},
        {"endpoint hashkv --help", "--rev int"},
        {"member add --help", "--learner"},
        {"help move-leader", "move-leader <name|memberID> [flags]"},
        {"options", "--command-timeout duration"},
        {"completion bash", "complete -o default -F _quoralctl quoralctl"},
        {"completion zsh", "#compdef quoralctl"},
        {"completion fish", "complete -c quoralctl"},
        {"completion powershell", "Register-ArgumentCompleter"},
    };
    for (size_t i = 0; i < COUNT(cases); i++) {
        result_t result = run(cases[i].line);
        assert_int_equal(result.code, 0);
        assert_string_equal(result.err, "");
        assert_non_null(strstr(result.out, cases[i].contains));
        free_result(&result);
    }
}

/* ---- printers ---- */

typedef void (*print_fn)(printer_t *printer);

static char *printed(const char *format, bool hex, print_fn print)
{
    char *text = NULL;
    size_t size = 0;
    printer_t printer;
    FILE *out = open_memstream(&text, &size);
    assert_true(printer_init(&printer, format, hex, out, stderr));
    print(&printer);
    fclose(out);
    return text;
}

static Etcdserverpb__ResponseHeader test_header(void)
{
    Etcdserverpb__ResponseHeader header = ETCDSERVERPB__RESPONSE_HEADER__INIT;
    header.cluster_id = 0xabc;
    header.member_id = UINT64_MAX;
    header.revision = 7;
    header.raft_term = 2;
    return header;
}

static Mvccpb__KeyValue test_kv(void)
{
    Mvccpb__KeyValue kv = MVCCPB__KEY_VALUE__INIT;
    static uint8_t key[] = "k";
    static uint8_t value[] = "<v>";
    kv.key = (ProtobufCBinaryData){1, key};
    kv.value = (ProtobufCBinaryData){3, value};
    kv.create_revision = 5;
    kv.mod_revision = 6;
    kv.version = 2;
    kv.lease = 0x1f;
    return kv;
}

static void print_range(printer_t *printer)
{
    Etcdserverpb__ResponseHeader header = test_header();
    Mvccpb__KeyValue kv = test_kv();
    Mvccpb__KeyValue *kvs[] = {&kv};
    Etcdserverpb__RangeResponse answer = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    answer.header = &header;
    answer.kvs = kvs;
    answer.n_kvs = 1;
    answer.count = 3;
    answer.more = true;
    assert_int_equal(PRINT(printer, range, &answer), 0);
}

static void print_watch(printer_t *printer)
{
    Mvccpb__KeyValue kv = test_kv();
    Mvccpb__Event event = MVCCPB__EVENT__INIT;
    event.type = MVCCPB__EVENT__EVENT_TYPE__DELETE;
    event.kv = &kv;
    Mvccpb__Event *events[] = {&event};
    watch_view_t view = {.events = events, .events_n = 1, .cancel_reason = ""};
    assert_int_equal(PRINT(printer, watch, &view), 0);
}

static void print_lease(printer_t *printer)
{
    Etcdserverpb__ResponseHeader header = test_header();
    Etcdserverpb__LeaseTimeToLiveResponse answer;
    etcdserverpb__lease_time_to_live_response__init(&answer);
    ProtobufCBinaryData keys[] = {{1, (uint8_t *)(uintptr_t) "a"}, {1, (uint8_t *)(uintptr_t) "b"}};
    answer.header = &header;
    answer.id = 0x1f;
    answer.ttl = 8;
    answer.grantedttl = 10;
    answer.keys = keys;
    answer.n_keys = 2;
    assert_int_equal(PRINT(printer, lease_time_to_live, &answer, true), 0);
}

static void print_members(printer_t *printer)
{
    Etcdserverpb__ResponseHeader header = test_header();
    Etcdserverpb__Member member;
    etcdserverpb__member__init(&member);
    char name[] = "one";
    char url[] = "http://a:1";
    char *urls[] = {url, url};
    member.id = 0xf0;
    member.name = name;
    member.peerurls = urls;
    member.n_peerurls = 2;
    Etcdserverpb__Member *members[] = {&member};
    Etcdserverpb__MemberListResponse answer = ETCDSERVERPB__MEMBER_LIST_RESPONSE__INIT;
    answer.header = &header;
    answer.members = members;
    answer.n_members = 1;
    assert_int_equal(PRINT(printer, members, &answer), 0);
}

/* Two members, of which the second was added just now and has not started. */
static void with_members(void (*print)(printer_t *printer, Etcdserverpb__ResponseHeader *header,
                                       Etcdserverpb__Member **members),
                         printer_t *printer)
{
    Etcdserverpb__ResponseHeader header = test_header();
    Etcdserverpb__Member one;
    Etcdserverpb__Member two;
    char name[] = "one";
    char empty[] = "";
    char url[] = "http://a:1";
    char *urls[] = {url};
    header.revision = 0;
    etcdserverpb__member__init(&one);
    etcdserverpb__member__init(&two);
    one.id = 0xf0;
    one.name = name;
    one.peerurls = urls;
    one.n_peerurls = 1;
    two.id = 0xabcdef0123456789;
    two.name = empty;
    two.islearner = true;
    Etcdserverpb__Member *members[] = {&one, &two};
    print(printer, &header, members);
}

static void print_added_members(printer_t *printer, Etcdserverpb__ResponseHeader *header,
                                Etcdserverpb__Member **members)
{
    Etcdserverpb__MemberAddResponse answer = ETCDSERVERPB__MEMBER_ADD_RESPONSE__INIT;
    answer.header = header;
    answer.member = members[1];
    answer.members = members;
    answer.n_members = 2;
    assert_int_equal(PRINT(printer, member_add, &answer), 0);
}

static void print_member_add(printer_t *printer)
{
    with_members(print_added_members, printer);
}

static void print_changed_members(printer_t *printer, Etcdserverpb__ResponseHeader *header,
                                  Etcdserverpb__Member **members)
{
    Etcdserverpb__MemberListResponse answer = ETCDSERVERPB__MEMBER_LIST_RESPONSE__INIT;
    answer.header = header;
    answer.members = members;
    answer.n_members = 1;
    member_change_t change = {"removed from", members[1]->id, &answer};
    assert_int_equal(PRINT(printer, member_change, &change), 0);
}

static void print_member_change(printer_t *printer)
{
    with_members(print_changed_members, printer);
}

static void print_move_leader(printer_t *printer)
{
    Etcdserverpb__MoveLeaderResponse answer = ETCDSERVERPB__MOVE_LEADER_RESPONSE__INIT;
    assert_int_equal(PRINT(printer, move_leader, 0xf0, 0x1f, &answer), 0);
}

static void print_hashkv(printer_t *printer)
{
    Etcdserverpb__ResponseHeader header = test_header();
    Etcdserverpb__HashKVResponse hash = ETCDSERVERPB__HASH_KVRESPONSE__INIT;
    hash.header = &header;
    hash.hash = UINT32_MAX;
    hash.compact_revision = -1;
    hash.hash_revision = 7;
    endpoint_hashkv_t items[] = {{"a:1", &hash}, {"http://b:1", &hash}};
    assert_int_equal(PRINT(printer, hashkv, items, 2), 0);
}

static void print_no_hashkv(printer_t *printer)
{
    assert_int_equal(PRINT(printer, hashkv, NULL, 0), 0);
}

static const struct {
    const char *format;
    bool hex;
    print_fn print;
    const char *text;
} printed_cases[] = {
    {"simple", false, print_range, "k\n<v>\n"},
    {"simple", true, print_range, "\\x6b\n\\x3c\\x76\\x3e\n"},
    {"json", false, print_range,
     "{\"header\":{\"cluster_id\":2748,\"member_id\":18446744073709551615,\"revision\":7,"
     "\"raft_term\":2},\"kvs\":[{\"key\":\"aw==\",\"create_revision\":5,\"mod_revision\":6,"
     "\"version\":2,\"value\":\"PHY+\",\"lease\":31}],\"more\":true,\"count\":3}\n"},
    {"fields", true, print_range,
     "\"ClusterID\" : abc\n\"MemberID\" : ffffffffffffffff\n\"Revision\" : 7\n\"RaftTerm\" : "
     "2\n"
     "\"Key\" : \"k\"\n\"CreateRevision\" : 5\n\"ModRevision\" : 6\n\"Version\" : 2\n"
     "\"Value\" : \"<v>\"\n\"Lease\" : 000000000000001f\n\"More\" : true\n\"Count\" : 3\n"},
    {"simple", false, print_watch, "DELETE\nk\n<v>\n"},
    {"json", false, print_watch,
     "{\"Header\":{},\"Events\":[{\"type\":1,\"kv\":{\"key\":\"aw==\",\"create_revision\":5,"
     "\"mod_revision\":6,\"version\":2,\"value\":\"PHY+\",\"lease\":31}}],\"CompactRevision\":"
     "0,"
     "\"Canceled\":false,\"Created\":false,\"CancelReason\":\"\"}\n"},
    {"simple", false, print_lease,
     "lease 000000000000001f granted with TTL(10s), remaining(8s), attached keys([a b])\n"},
    {"json", false, print_lease,
     "{\"cluster_id\":2748,\"member_id\":18446744073709551615,\"revision\":7,\"raft_term\":2,"
     "\"id\":31,\"ttl\":8,\"granted-ttl\":10,\"keys\":[\"YQ==\",\"Yg==\"]}\n"},
    {"simple", false, print_members, "f0, started, one, http://a:1,http://a:1, , false\n"},
    {"json", true, print_members,
     "{\"header\":{\"cluster_id\":\"abc\",\"member_id\":\"ffffffffffffffff\",\"revision\":7,"
     "\"raft_term\":2},\"members\":[{\"ID\":\"f0\",\"name\":\"one\",\"peerURLs\":[\"http://"
     "a:1\","
     "\"http://a:1\"]}]}\n"},
    {"table", false, print_members,
     "┌────┬─────────┬──────┬───────────────────────┬──────────────┬────────────┐\n"
     "│ ID │ STATUS  │ NAME │      PEER ADDRS       │ CLIENT ADDRS │ IS LEARNER │\n"
     "├────┼─────────┼──────┼───────────────────────┼──────────────┼────────────┤\n"
     "│ f0 │ started │  one │ http://a:1,http://a:1 │              │      false │\n"
     "└────┴─────────┴──────┴───────────────────────┴──────────────┴────────────┘\n"},
    {"simple", false, print_member_add,
     "Member abcdef0123456789 added as learner to cluster              abc\n"},
    {"json", false, print_member_add,
     "{\"header\":{\"cluster_id\":2748,\"member_id\":18446744073709551615,\"raft_term\":2},"
     "\"member\":{\"ID\":12379813738877118345,\"isLearner\":true},\"members\":[{\"ID\":240,"
     "\"name\":\"one\",\"peerURLs\":[\"http://a:1\"]},{\"ID\":12379813738877118345,"
     "\"isLearner\":true}]}\n"},
    {"json", true, print_member_add,
     "{\"header\":{\"cluster_id\":\"abc\",\"member_id\":\"ffffffffffffffff\",\"raft_term\":2},"
     "\"member\":{\"ID\":\"abcdef0123456789\",\"isLearner\":true},\"members\":[{\"ID\":\"f0\","
     "\"name\":\"one\",\"peerURLs\":[\"http://a:1\"]},{\"ID\":\"abcdef0123456789\","
     "\"isLearner\":true}]}\n"},
    {"simple", false, print_member_change,
     "Member abcdef0123456789 removed from cluster              abc\n"},
    {"json", false, print_member_change,
     "{\"header\":{\"cluster_id\":2748,\"member_id\":18446744073709551615,\"raft_term\":2},"
     "\"members\":[{\"ID\":240,\"name\":\"one\",\"peerURLs\":[\"http://a:1\"]}]}\n"},
    {"protobuf", false, print_member_change,
     "\x0a\x10\x08\xbc\x15\x10\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01 \x02"
     "\x12\x14\x08\xf0\x01\x12\x03one\x1a\x0ahttp://a:1"},
    {"simple", false, print_move_leader, "Leadership transferred from f0 to 1f\n"},
    {"json", false, print_move_leader, "{}\n"},
    {"protobuf", false, print_move_leader, ""},
    {"simple", false, print_hashkv, "a:1, 4294967295, 7\nhttp://b:1, 4294967295, 7\n"},
    {"fields", false, print_no_hashkv, ""},
    {"json", false, print_no_hashkv, "null\n"},
    {"json", false, print_hashkv,
     "[{\"Endpoint\":\"a:1\",\"HashKV\":{\"header\":{\"cluster_id\":2748,\"member_id\":"
     "18446744073709551615,\"revision\":7,\"raft_term\":2},\"hash\":4294967295,"
     "\"compact_revision\":-1,\"hash_revision\":7}},{\"Endpoint\":\"http://b:1\",\"HashKV\":{"
     "\"header\":{\"cluster_id\":2748,\"member_id\":18446744073709551615,\"revision\":7,"
     "\"raft_term\":2},\"hash\":4294967295,\"compact_revision\":-1,\"hash_revision\":7}}]\n"},
    {"fields", true, print_hashkv,
     "\"ClusterID\" : abc\n\"MemberID\" : ffffffffffffffff\n\"Revision\" : 7\n\"RaftTerm\" : "
     "2\n\"Endpoint\" : \"a:1\"\n\"Hash\" : 4294967295\n\"HashRevision\" : 7\n\n"
     "\"ClusterID\" : abc\n\"MemberID\" : ffffffffffffffff\n\"Revision\" : 7\n\"RaftTerm\" : "
     "2\n\"Endpoint\" : \"http://b:1\"\n\"Hash\" : 4294967295\n\"HashRevision\" : 7\n\n"},
    {"table", false, print_hashkv,
     "┌────────────┬────────────┬───────────────┐\n"
     "│  ENDPOINT  │    HASH    │ HASH REVISION │\n"
     "├────────────┼────────────┼───────────────┤\n"
     "│        a:1 │ 4294967295 │             7 │\n"
     "│ http://b:1 │ 4294967295 │             7 │\n"
     "└────────────┴────────────┴───────────────┘\n"},
    {"protobuf", false, print_lease,
     "\x08\xbc\x15\x10\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01\x18\x07 \x02"},
};

TEST(answers_look_as_in_etcdctl)
{
    for (size_t i = 0; i < COUNT(printed_cases); i++) {
        char *text = printed(printed_cases[i].format, printed_cases[i].hex, printed_cases[i].print);
        assert_string_equal(text, printed_cases[i].text);
        free(text);
    }
}

TEST(formats_that_cannot_say_it_refuse)
{
    char *text = NULL;
    size_t size = 0;
    printer_t printer;
    FILE *err = open_memstream(&text, &size);
    assert_true(printer_init(&printer, "table", false, stdout, err));
    Etcdserverpb__PutResponse answer = ETCDSERVERPB__PUT_RESPONSE__INIT;
    assert_int_equal(PRINT(&printer, put, &answer), 4);
    fclose(err);
    assert_string_equal(
        text, "Warning: --write-out for this command must be one of fields, json, protobuf, "
              "simple\nError: table not supported as output format\n");
    free(text);
    assert_false(printer_init(&printer, "xml", false, stdout, stderr));
}

TEST(sizes_are_written_for_people)
{
    static const struct {
        uint64_t bytes;
        const char *text;
    } cases[] = {{0, "0 B"},          {9, "9 B"},           {10, "10 B"},
                 {999, "999 B"},      {1000, "1.0 kB"},     {20480, "20 kB"},
                 {9949, "9.9 kB"},    {9950, "10 kB"},      {2147483648, "2.1 GB"},
                 {82854982, "83 MB"}, {UINT64_MAX, "18 EB"}};
    for (size_t i = 0; i < COUNT(cases); i++) {
        char *text = printer_size(cases[i].bytes);
        assert_string_equal(text, cases[i].text);
        free(text);
    }
}

TEST(after_a_health_check_that_was_ended_the_next_one_is_not_late)
{
    service_health_t health = {.command = "true", .check = 7, .is_late = true, .due_ms = 1300};
    assert_int_equal(service_health_wait_ms(&health, 1000), INT64_MAX); /* it is about to end */
    health.check = 0;
    assert_int_equal(service_health_wait_ms(&health, 1000), 300);
}
