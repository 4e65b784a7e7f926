/* quoralutl: whole command lines. What it prints of files is compared with etcdutl in
 * tests/integration/backup/test_quoralutl.py. */
#include "cli/utl/utl.h"

#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "net/tls/tls_issue.h"
#include "tests/support/bolt_sample.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

typedef struct {
    int code;
    char *out;
    char *err;
} result_t;

/* Words are separated by spaces; FILE is a file with these bytes. */
static result_t run(const char *line, const buf_t *content)
{
    result_t result = {0};
    size_t out_size = 0;
    size_t err_size = 0;
    strings_t words = {0};
    char *dir = tmpdir_new();
    char *path = xasprintf("%s/file", dir);
    char *copy = xstrdup(line);
    FILE *file = fopen(path, "w");
    assert_non_null(file);
    assert_int_equal(fwrite(content->data, 1, content->len, file), content->len);
    assert_int_equal(fclose(file), 0);
    strings_add(&words, "etcdutl");
    for (char *word = strtok(copy, " "); word != NULL; word = strtok(NULL, " ")) {
        strings_add(&words, strcmp(word, "FILE") == 0 ? path : word);
    }
    FILE *out = open_memstream(&result.out, &out_size);
    FILE *err = open_memstream(&result.err, &err_size);
    /* The commands must not default to a member that is installed on this machine. */
    char *const env[] = {(char[]){"QUORAL_CONFIG_FILE=/dev/null"}, NULL};
    result.code = utl_run(words.items, words.n, env, out, err);
    fclose(out);
    fclose(err);
    strings_deinit(&words);
    free(copy);
    free(path);
    tmpdir_destroy(&dir);
    return result;
}

static void expect(const char *line, const buf_t *content, int code, const char *out,
                   const char *err)
{
    result_t result = run(line, content);
    assert_int_equal(result.code, code);
    assert_non_null(strstr(result.out, out));
    assert_non_null(strstr(result.err, err));
    assert_true(code == 0 || result.out[0] == 0);
    free(result.out);
    free(result.err);
}

TEST(errors_have_their_text_and_code)
{
    buf_t none = {0};
    expect("snapshot status", &none, 128, "",
           "Error: snapshot status requires exactly one argument\n");
    expect("snapshot status /nowhere", &none, 1, "",
           "Error: stat /nowhere: no such file or directory\n");
    expect("snapshot status FILE", &none, 1, "", "/file is empty\n");
    expect("snapshot status FILE -w xml", &none, 4, "",
           "Warning: \"xml\" is not a valid value for --write-out (output format: fields, json, simple or "
           "table)\nError: unsupported output format\n");
    expect("snapshot restore", &none, 128, "",
           "Error: snapshot restore requires exactly one argument\n");
    expect("snapshot restore FILE --bump-revision 5", &none, 128, "",
           "Error: --mark-compacted required if --revision-bump > 0\n");
    expect("snapshot restore FILE --mark-compacted", &none, 128, "",
           "Error: --mark-compacted required if --revision-bump > 0\n");
    expect("snapshot restore FILE --name other --initial-cluster a=http://localhost:1", &none, 1,
           "", "Error: couldn't find local name \"other\" in the initial cluster configuration");
    expect("snapshot restore FILE --initial-advertise-peer-urls http://localhost:1", &none, 1, "",
           "Error: --initial-cluster has default=http://localhost:2380 but missing from "
           "--initial-advertise-peer-urls=http://localhost:1");
    expect("snapshot restore FILE", &none, 1, "", "/file is empty\n");
    expect("hashkv", &none, 1, "", "Error: accepts 1 arg(s), received 0\n");
    expect("hashkv FILE --rev=-1", &none, 128, "", "Error: --rev must not be negative\n");
    expect("hashkv FILE", &none, 1, "", "/file is empty\n");
    expect("verify FILE", &none, 1, "", "/file is empty\n");
    expect("defrag --data-dir FILE", &none, 1, "", "/file is a file, not a data directory");
    expect("defrag", &none, 1, "", "Error: required flag(s) \"data-dir\" not set\n");
    expect("defrag --data-dir /nowhere", &none, 1, "",
           "Error: Failed to defragment etcd data[/nowhere] (/nowhere/member/store/CURRENT is missing: this is not a "
           "Quoral data directory)\n");
    expect("defrag --data-dir /nowhere x", &none, 128, "", "Error: defrag takes no arguments\n");
    expect("nosuch", &none, 1, "",
           "Error: unknown command \"nosuch\" for \"quoralutl\"\nRun 'quoralutl --help' for");
}

/* Runs one command line in `dir`, which the word FILE stands for. */
static int run_in(const char *dir, const char *line)
{
    strings_t words = {0};
    char *copy = xstrdup(line);
    FILE *silent = fopen("/dev/null", "w");
    strings_add(&words, "quoralutl");
    for (char *word = strtok(copy, " "); word != NULL; word = strtok(NULL, " ")) {
        strings_add(&words, strcmp(word, "DIR") == 0 ? dir : word);
    }
    int code = utl_run(words.items, words.n, (char *[]){NULL}, silent, silent);
    fclose(silent);
    strings_deinit(&words);
    free(copy);
    return code;
}

/* Reads a file and asserts its mode. The caller frees the text. */
static char *read_file(const char *dir, const char *name, mode_t mode)
{
    struct stat stat_of;
    char *path = xasprintf("%s/%s", dir, name);
    FILE *file = fopen(path, "r");
    assert_non_null(file);
    assert_int_equal(fstat(fileno(file), &stat_of), 0);
    assert_int_equal(stat_of.st_mode & 0777, mode);
    char *text = xcalloc(1, (size_t)stat_of.st_size + 1);
    assert_int_equal(fread(text, 1, (size_t)stat_of.st_size, file), stat_of.st_size);
    fclose(file);
    free(path);
    return text;
}

TEST(certificates_are_renewed_by_the_same_authority)
{
    static const char line[] =
        "certificates m1=10.0.0.1 m2=::1,b --clients alice --quorald-yaml --dir DIR";
    static const struct {
        const char *name;
        mode_t mode;
        bool stays;
    } files[] = {{"ca.crt", 0644, true},
                 {"ca.key", 0600, true},
                 {"m1/ca.crt", 0644, true},
                 {"m1/member.crt", 0644, false},
                 {"m2/member.key", 0640, false},
                 {"alice/client.key", 0600, false},
                 {"m2/quorald.yaml", 0644, true},
                 {"alice/client.crt", 0644, false},
                 {"native-server_secret", 0600, true},
                 {"m1/native_secret", 0640, true},
                 {"m1/native-clients.keys", 0644, true},
                 {"alice/native_secret", 0600, true},
                 {"alice/native-server", 0644, true}};
    enum { FILES = sizeof files / sizeof *files };
    char *texts[FILES];
    char *dir = tmpdir_new();
    assert_int_equal(run_in(dir, line), 0);
    for (size_t i = 0; i < FILES; i++) {
        texts[i] = read_file(dir, files[i].name, files[i].mode);
    }
    assert_non_null(strstr(texts[6], "\nname: \"m2\"\ndata-dir: /var/lib/quoral/m2\n"));
    assert_non_null(strstr(texts[6], "\nadvertise-client-urls: https://[::1]:2379\n"));
    assert_non_null(
        strstr(texts[6], "\ninitial-cluster: m1=https://10.0.0.1:2380,m2=https://[::1]:2380\n"));
    assert_non_null(
        strstr(texts[6], "\nnative-curve-allowed-keys: /etc/quoral/native-clients.keys\n"));
    assert_int_equal(run_in(dir, line), 0);
    for (size_t i = 0; i < FILES; i++) {
        char *text = read_file(dir, files[i].name, files[i].mode);
        assert_int_equal(strcmp(text, texts[i]) == 0, files[i].stays);
        free(text);
        free(texts[i]);
    }
    tmpdir_destroy(&dir);
}

TEST(members_and_clients_can_be_added_later)
{
    char *dir = tmpdir_new();
    assert_int_equal(run_in(dir, "certificates m1 --clients alice --dir DIR"), 0);
    assert_int_equal(run_in(dir, "certificates m2 --dir DIR"), 0);
    assert_int_equal(run_in(dir, "certificates --clients bob --dir DIR"), 0);
    char *texts[] = {read_file(dir, "m1/native-clients.keys", 0644),
                     read_file(dir, "m2/native-clients.keys", 0644),
                     read_file(dir, "m1/native_secret", 0640),
                     read_file(dir, "m2/native_secret", 0640)};
    assert_true(strstr(texts[0], " alice\n") && strstr(texts[0], " bob\n"));
    assert_string_equal(texts[0], texts[1]);
    assert_string_equal(texts[2], texts[3]);
    assert_int_equal(run_in(dir, "certificates --clients m1 --dir DIR"), 128);
    assert_int_equal(run_in(dir, "certificates alice --dir DIR"), 128);
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        free(texts[i]);
    }
    tmpdir_destroy(&dir);
}

/* A new key would lock out every client that has the old public key. */
TEST(a_missing_curve_key_of_the_members_is_not_replaced)
{
    char *dir = tmpdir_new();
    char *secret = xasprintf("%s/native-server_secret", dir);
    assert_int_equal(run_in(dir, "certificates m1 --dir DIR"), 0);
    assert_int_equal(unlink(secret), 0);
    assert_int_equal(run_in(dir, "certificates m1 --dir DIR"), 1);
    free(secret);
    tmpdir_destroy(&dir);
}

TEST(a_curve_key_in_a_member_directory_is_never_overwritten)
{
    static const char line[] = "certificates --clients alice --dir DIR";
    char *dir = tmpdir_new();
    char *public = xasprintf("%s/native-server", dir);
    char *secret = xasprintf("%s/native-server_secret", dir);
    char *own = xasprintf("%s/m1/native_secret", dir);
    assert_int_equal(run_in(dir, "certificates m1 --dir DIR"), 0);
    char *key = read_file(dir, "m1/native_secret", 0640);
    assert_int_equal(unlink(public), 0);
    assert_int_equal(unlink(secret), 0);
    assert_int_equal(run_in(dir, line), 1);
    assert_int_equal(link(own, secret), 0); /* as the error suggests; fails if a new key was made */
    assert_int_equal(run_in(dir, line), 0);
    char *same = read_file(dir, "m1/native_secret", 0640);
    assert_string_equal(same, key);
    char *other = xasprintf("%s/alice/native_secret", dir);
    assert_int_equal(rename(other, own), 0);
    assert_int_equal(run_in(dir, "certificates m2 --dir DIR"), 1);
    free(other);
    free(same);
    free(key);
    free(own);
    free(secret);
    free(public);
    tmpdir_destroy(&dir);
}

/* Certificates cannot be renewed without the CA's key. */
TEST(the_key_of_an_authority_is_never_replaced)
{
    static const char line[] = "certificates --clients alice --dir DIR";
    char *dir = tmpdir_new();
    char *certificate = xasprintf("%s/ca.crt", dir);
    assert_int_equal(run_in(dir, line), 0);
    char *key = read_file(dir, "ca.key", 0600);
    assert_int_equal(unlink(certificate), 0);
    assert_int_equal(run_in(dir, line), 1);
    char *same = read_file(dir, "ca.key", 0600);
    assert_string_equal(same, key);
    free(same);
    free(key);
    free(certificate);
    tmpdir_destroy(&dir);
}

static slice_t pem_of(BIO *bio)
{
    const uint8_t *data = NULL;
    long len = BIO_get_mem_data(bio, &data);
    return slice(data, (size_t)len);
}

/* An intermediate CA: it is signed by another CA, and has the CA flag. */
TEST(a_key_that_only_agrees_on_others_is_no_authority)
{
    EVP_PKEY *key = EVP_PKEY_Q_keygen(NULL, NULL, "X25519");
    EVP_PKEY *signer = EVP_EC_gen("P-256");
    X509 *certificate = X509_new();
    BIO *certificate_pem = BIO_new(BIO_s_mem());
    BIO *key_pem = BIO_new(BIO_s_mem());
    X509_EXTENSION *is_authority =
        X509V3_EXT_conf_nid(NULL, NULL, NID_basic_constraints, "critical,CA:TRUE");
    assert_non_null(X509_gmtime_adj(X509_getm_notBefore(certificate), 0));
    assert_non_null(X509_gmtime_adj(X509_getm_notAfter(certificate), 3600));
    assert_int_equal(X509_set_version(certificate, X509_VERSION_3), 1);
    assert_int_equal(X509_set_pubkey(certificate, key), 1);
    assert_int_equal(X509_add_ext(certificate, is_authority, -1), 1);
    assert_true(X509_sign(certificate, signer, EVP_sha256()) > 0);
    assert_int_equal(PEM_write_bio_X509(certificate_pem, certificate), 1);
    assert_int_equal(PEM_write_bio_PrivateKey(key_pem, key, NULL, NULL, 0, NULL, NULL), 1);
    tls_ca_t *authority = NULL;
    char *error = tls_ca_new(pem_of(certificate_pem), pem_of(key_pem), &authority);
    assert_non_null(error);
    assert_string_equal(error, "this type of key cannot be used for signing");
    free(error);
    X509_EXTENSION_free(is_authority);
    X509_free(certificate);
    EVP_PKEY_free(key);
    EVP_PKEY_free(signer);
    BIO_free(certificate_pem);
    BIO_free(key_pem);
}

TEST(certificates_are_for_somebody)
{
    buf_t none = {0};
    expect("certificates", &none, 128, "", "Error: no members or clients given: pass members as arguments");
    expect("certificates m1= --dir FILE", &none, 128, "",
           "Error: \"m1=\": \"\" is neither an IP address nor a host name\n");
    expect("certificates -- -m1=a", &none, 128, "", "Error: \"-m1=a\": expected NAME=ADDRESSES, where NAME has up to");
    expect("certificates m1=a m1=b", &none, 128, "", "Error: the member name m1 is used twice\n");
    expect("certificates m1=a m2=a,b --quorald-yaml", &none, 128, "",
           "Error: m1 and m2 have the same address\n");
    expect("certificates m1 --clients m1", &none, 128, "", "Error: m1 cannot be both a member and a client\n");
    expect("certificates --clients ../x", &none, 128, "", "Error: \"../x\" is not a valid client name");
    expect("certificates m1 --days 0", &none, 128, "", "Error: --days must be between 1 and 36500\n");
    expect("certificates m1 --dir FILE", &none, 1, "", "/file/ca.crt: Not a directory");
}

TEST(a_file_is_read_in_all_formats_but_protobuf)
{
    static const bolt_sample_t sample = {.seed = 1, .buckets = 2, .rows = 3, .value_max = 10};
    buf_t file = {0};
    bolt_sample_write(&sample, &file);
    expect("snapshot status FILE", &file, 0, ", 0, 0, 20 kB, \n", "");
    expect("snap stat FILE -w json", &file, 0, "\"revision\":0,\"totalKey\":0,\"totalSize\":20480,",
           "");
    expect("snapshot status FILE -w protobuf", &file, 4, "",
           "Error: protobuf not supported as output format\n");
    expect("hashkv FILE", &file, 0, "1084519789, 1, -1\n", "");
    expect("hashkv FILE -w fields", &file, 0, "\"Compact revision\" : -1\n", "");
    buf_deinit(&file);
}

TEST(help_and_scripts_know_both_names)
{
    buf_t none = {0};
    expect("", &none, 0, "Usage:\n  quoralutl <command>", "");
    expect("help snapshot status", &none, 0, "quoralutl snapshot status <snapshot file", "");
    expect("options", &none, 0, "--timeout duration", "");
    expect("version", &none, 0, "quoralutl version: ", "");
    expect("completion bash", &none, 0, "complete -o default -F _quoralutl quoralutl etcdutl\n",
           "");
    expect("completion zsh", &none, 0, "#compdef quoralutl etcdutl\n", "");
    expect("completion fish", &none, 0, "complete -c etcdutl -w quoralutl\n", "");
    expect("completion powershell", &none, 0, "-CommandName quoralutl, etcdutl -ScriptBlock", "");
}
