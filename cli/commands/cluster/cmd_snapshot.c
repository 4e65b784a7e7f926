/* snapshot save: saves one member's store as a file in etcd's format. The file gets its final name only when
 * complete. */
#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <openssl/evp.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "cli/commands/cluster/cluster.h"
#include "cli/commands/commands.h"
#include "cli/leader.h"
#include "cli/streams.h"
#include "messages/field_numbers.h"

enum { HASH_BYTES = 32, BLOCK_BYTES = 512, FILE_MODE = 0600 };

/* Large, aligned writes let the kernel use large pages for the file, which cost less to write back and to drop. */
enum { WRITE_BYTES = 512 << 10 };

/* The file is written back in steps while it arrives, with a few steps in flight. */
enum { WRITEBACK_STEP_BYTES = 4 << 20, WRITEBACK_LAG_BYTES = 4 * WRITEBACK_STEP_BYTES };

typedef struct {
    int fd;
    bool is_own_file;      /* not the standard output, whose offset is unknown */
    uint64_t written_back; /* writeback has been started up to this offset */
    char *error;           /* the first error, or NULL */
    char *version;
    uint64_t bytes;     /* hashed and written */
    buf_t pending;      /* received after those */
    EVP_MD_CTX *digest; /* covers everything but the trailing hash */
    uint8_t last[HASH_BYTES];
    size_t last_len;
    char reason[128];
} save_t;

/* Returns the text of errno in Go's style, starting in lower case. */
static const char *reason(save_t *self)
{
    const char *text = strerror(errno);
    (void)snprintf(self->reason, sizeof self->reason, "%c%s", tolower((unsigned char)*text),
                   text + 1);
    return self->reason;
}

/* ---- receiving ---- */

static void save_write(save_t *self, const uint8_t *data, size_t len)
{
    while (len > 0 && !self->error) {
        ssize_t n = write(self->fd, data, len);
        if (n >= 0) {
            data += n;
            len -= (size_t)n;
        } else if (errno != EINTR) {
            self->error = xasprintf("write: %s", reason(self));
        }
    }
}

/* Keeps the disk busy during the transfer, so that the final sync is short, and drops what has reached the disk from
 * the page cache, so that a backup does not evict the data of a member on the same machine. */
static void write_back(save_t *self)
{
    while (!self->error && self->bytes - self->written_back >= WRITEBACK_STEP_BYTES) {
        off_t next = (off_t)self->written_back;
        self->written_back += WRITEBACK_STEP_BYTES;
        off_t old = next - WRITEBACK_LAG_BYTES;
        if (sync_file_range(self->fd, next, WRITEBACK_STEP_BYTES, SYNC_FILE_RANGE_WRITE) != 0 ||
            old < 0) {
            continue; /* if the call is unsupported, the final fsync does all the work */
        }
        /* Waiting consumes a writeback error, so the final fsync would not report it again. */
        if (sync_file_range(self->fd, old, WRITEBACK_STEP_BYTES, SYNC_FILE_RANGE_WAIT_BEFORE) !=
            0) {
            self->error = xasprintf("write: %s", reason(self));
        }
        (void)posix_fadvise(self->fd, old, WRITEBACK_STEP_BYTES, POSIX_FADV_DONTNEED);
    }
}

/* Hashes the data, holding back the last HASH_BYTES, which may be the trailing hash. */
static void save_digest(save_t *self, const uint8_t *data, size_t len)
{
    while (len > 0) {
        if (self->last_len == HASH_BYTES) {
            size_t out = len < HASH_BYTES ? len : HASH_BYTES;
            EVP_DigestUpdate(self->digest, self->last, out);
            memmove(self->last, self->last + out, HASH_BYTES - out);
            self->last_len -= out;
        }
        if (self->last_len == 0 && len > HASH_BYTES) {
            size_t hashed = len - HASH_BYTES;
            EVP_DigestUpdate(self->digest, data, hashed);
            data += hashed;
            len -= hashed;
        }
        size_t free_space = HASH_BYTES - self->last_len;
        size_t n = len < free_space ? len : free_space;
        memcpy(self->last + self->last_len, data, n);
        self->last_len += n;
        data += n;
        len -= n;
    }
}

static void write_pending(save_t *self)
{
    self->bytes += self->pending.len;
    save_digest(self, self->pending.data, self->pending.len);
    save_write(self, self->pending.data, self->pending.len);
    buf_clear(&self->pending);
    if (self->is_own_file) {
        write_back(self);
    }
}

static void add_blob(save_t *self, slice_t blob)
{
    while (blob.len > 0) {
        size_t free_space = WRITE_BYTES - self->pending.len;
        size_t len = blob.len < free_space ? blob.len : free_space;
        buf_append(&self->pending, blob.data, len);
        blob = slice_skip(blob, len);
        if (len == free_space) {
            write_pending(self);
        }
    }
}

/* Reads the fields in place, because unpacking would copy the blob. */
static bool on_message(void *arg, const uint8_t *message, size_t size)
{
    save_t *self = arg;
    slice_t response = slice(message, size);
    if (!wire_is_valid(response)) {
        self->error = xstrdup("the server's response is malformed");
        return false;
    }
    slice_t version = wire_get_bytes(response, PB_SNAPSHOT_RESPONSE_VERSION);
    self->version = self->version ? self->version : xstrndup(version.data, version.len);
    add_blob(self, wire_get_bytes(response, PB_SNAPSHOT_RESPONSE_BLOB));
    return !self->error;
}

/* Verifies the trailing hash. etcdctl does not, but a file that was corrupted in transit is useless as a backup. */
static void check(save_t *self)
{
    uint8_t hash[HASH_BYTES];
    if (self->error) {
        return;
    }
    if (self->bytes % BLOCK_BYTES != HASH_BYTES) {
        self->error =
            xasprintf("sha256 checksum not found [bytes: %llu]", (unsigned long long)self->bytes);
    } else if (!EVP_DigestFinal_ex(self->digest, hash, NULL) ||
               memcmp(hash, self->last, sizeof hash) != 0) {
        self->error = xstrdup("the snapshot does not match the checksum that the server sent");
    }
}

/* Streams the snapshot into self->fd. */
static void receive(save_t *self, cli_t *cli)
{
    Etcdserverpb__SnapshotRequest request = ETCDSERVERPB__SNAPSHOT_REQUEST__INIT;
    bool is_limited = flags_changed(&cli->flags, "command-timeout");
    grpc_status_t status = {0};
    self->digest = EVP_MD_CTX_new();
    if (!self->digest || !EVP_DigestInit_ex(self->digest, EVP_sha256(), NULL)) {
        self->error = xstrdup("SHA-256 is not available");
    } else if (streams_read(cli->client, "/etcdserverpb.Maintenance/Snapshot", &request.base,
                            is_limited ? cli_command_timeout_ms(cli) : GRPC_UNTIL_REFUSED,
                            on_message, self, &status) != 0) {
        char name[GRPC_CODE_NAME_BYTES];
        self->error = xasprintf("rpc error: code = %s desc = %s", grpc_code_name(status.code, name),
                                status.message);
        grpc_status_deinit(&status);
    }
    write_pending(self);
    buf_deinit(&self->pending);
    check(self);
    EVP_MD_CTX_free(self->digest);
}

/* ---- the output file ---- */

static void sync_directory(save_t *self, const char *path)
{
    char *name = xstrdup(path);
    char *slash = strrchr(name, '/');
    if (slash) {
        slash[slash == name] = 0;
    }
    int fd = open(slash ? name : ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0 || fsync(fd) != 0) {
        self->error = xasprintf("could not sync the directory of %s (%s)", path, reason(self));
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    free(name);
}

static void save_file(save_t *self, cli_t *cli, const char *path)
{
    char *part = xasprintf("%s.part", path);
    self->fd = open(part, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, FILE_MODE);
    if (self->fd < 0) {
        self->error = xasprintf("could not open %s (open %s: %s)", part, part, reason(self));
        free(part);
        return;
    }
    self->is_own_file = true;
    receive(self, cli);
    if (!self->error && fsync(self->fd) != 0) {
        self->error = xasprintf("could not sync %s (%s)", part, reason(self));
    }
    if (close(self->fd) != 0 && !self->error) {
        self->error = xasprintf("could not close %s (%s)", part, reason(self));
    }
    if (!self->error && rename(part, path) != 0) {
        self->error = xasprintf("could not rename %s to %s (%s)", part, path, reason(self));
    }
    if (self->error) {
        (void)unlink(part);
    } else {
        sync_directory(self, path);
    }
    free(part);
}

/* ---- the command ---- */

/* Directs the next call to a member that has just served a linearizable read, so that the backup is current. */
static int choose_member(cli_t *cli)
{
    Etcdserverpb__MemberListResponse *members = NULL;
    char *error = NULL;
    if (cluster_fetch_members(cli, false, &members, &error) != 0) {
        int code = cli_fail(cli, EXIT_INTERRUPTED,
                            "%s (without a quorum, name one member with --endpoints)", error);
        free(error);
        return code;
    }
    etcdserverpb__member_list_response__free_unpacked(members, NULL);
    grpc_client_stay(cli->client);
    return EXIT_DONE;
}

/* A member without a leader still serves snapshots, so that its data can be saved after quorum loss. The snapshot is
 * already complete, so a failed query is ignored. */
static void warn_if_leaderless(cli_t *cli, const char *endpoint)
{
    leader_state_t state = {0};
    grpc_status_t status = {0};
    if (leader_query(cli->client, cli_command_timeout_ms(cli), &state, &status) == 0 &&
        !state.has_leader) {
        fprintf(cli->err, "Warning: %s: has no leader, so the snapshot may lack recent writes\n",
                endpoint);
    }
    grpc_status_deinit(&status);
}

static int run_save(cli_t *cli, const strings_t *args)
{
    if (args->n != 1) {
        return cli_fail(cli, EXIT_BAD_ARGS, "snapshot save expects one argument");
    }
    bool to_output = strcmp(args->items[0], "-") == 0;
    if (to_output && isatty(fileno(cli->out))) {
        return cli_fail(
            cli, EXIT_BAD_ARGS,
            "cannot write a snapshot to a terminal; redirect the output or give a file name");
    }
    int code = cli_connect(cli);
    if (code != EXIT_DONE) {
        return code;
    }
    const strings_t *endpoints = flags_strings(&cli->flags, "endpoints");
    if (endpoints->n != 1 && !cli->has_default_endpoints) {
        char *all = printer_join(endpoints->items, endpoints->n, " ");
        code = cli_fail(cli, EXIT_INTERRUPTED,
                        "snapshot must be requested to one selected node, not multiple [%s]", all);
        free(all);
        return code;
    }
    if (endpoints->n != 1 && (code = choose_member(cli)) != EXIT_DONE) {
        return code;
    }
    save_t self = {.fd = fileno(cli->out)};
    if (to_output) {
        receive(&self, cli);
    } else {
        save_file(&self, cli, args->items[0]);
    }
    if (!self.error && endpoints->n == 1) {
        warn_if_leaderless(cli, endpoints->items[0]);
    }
    if (self.error) {
        code = cli_fail(cli, EXIT_INTERRUPTED, "%s", self.error);
    } else if (!to_output) {
        fprintf(cli->out, "Snapshot saved at %s\n", args->items[0]);
        if (self.version && *self.version) {
            fprintf(cli->out, "Server version %s\n", self.version);
        }
    }
    free(self.error);
    free(self.version);
    return code;
}

static const command_t command_save = {
    .name = "save",
    .arguments = "FILE",
    .summary = "Saves a backup of the store to a snapshot file",
    .text =
        "Saves a backup of the store to a snapshot file in etcd's format. If FILE is -, the\n"
        "snapshot is written to standard output. With authentication, you need the role root.\n\n"
        "--endpoints must name exactly one member. With the endpoints of QUORAL_ENDPOINTS or a\n"
        "credentials file, the command chooses a member that is up to date.",
    .run = run_save,
};

static const command_t *const commands[] = {&command_save, NULL};

const command_t command_snapshot = {
    .name = "snapshot",
    .summary = "Saves backups; use quoralutl to inspect and restore them",
    .group = GROUP_CLUSTER,
    .children = commands,
};
