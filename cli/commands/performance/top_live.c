#include "cli/commands/performance/top_live.h"

#include <errno.h>
#include <stdlib.h>

#include "cli/diagnosis.h"
#include "cli/login.h"
#include "cli/screen.h"
#include "cli/streams.h"
#include "etcd/auth.pb-c.h"

enum { SLOW_CALL_MS = 1000 };

typedef struct {
    cli_t *cli;
    screen_t screen;
    top_layout_t layout;
    Quoral__TopResponse *top;
    int64_t interval_ms;
    int64_t due_ms; /* of the next call or, during a call, of the warning that it is slow */
    bool needs_redraw, has_quit, has_failed;

    /* While the screen is in use, cli->err writes to this text, which is shown above the tables. */
    char *trouble;
    size_t trouble_len;

    grpc_stream_t *call; /* NULL between calls */
    bool is_login;       /* the current or next call is Authenticate */
    bool has_new_token;  /* no Top call has ended since the last login */
    ProtobufCMessage *response;
    grpc_status_t *status;
} top_live_t;

bool top_may_retry(const grpc_status_t *status)
{
    return status->code == GRPC_UNAVAILABLE || status->code == GRPC_DEADLINE_EXCEEDED ||
           status->code == GRPC_RESOURCE_EXHAUSTED;
}

/* ---- calls ---- */

static void on_message(void *arg, const uint8_t *message, size_t size)
{
    top_live_t *self = arg;
    if (!self->response) {
        self->response = protobuf_c_message_unpack(
            self->is_login ? &etcdserverpb__authenticate_response__descriptor
                           : &quoral__top_response__descriptor,
            NULL, size, message);
    }
}

static void on_success(top_live_t *self)
{
    grpc_client_t *client = self->cli->client;
    grpc_client_stay(client); /* members estimate the sizes of prefixes differently */
    self->has_new_token = self->is_login;
    if (self->is_login) {
        grpc_client_set_token(client,
                              ((Etcdserverpb__AuthenticateResponse *)self->response)->token);
        self->is_login = false;
        self->due_ms = 0;
        return;
    }
    Quoral__TopResponse *previous = self->top;
    self->top = (Quoral__TopResponse *)self->response;
    self->response = &previous->base;
    rewind(self->cli->err);
}

static void on_failure(top_live_t *self)
{
    cli_t *cli = self->cli;
    if (!self->is_login && login_can_renew(cli, cli->client, self->status->message)) {
        self->is_login = true;
        self->due_ms = self->has_new_token ? self->due_ms : 0;
        return;
    }
    if (self->is_login && cli_is_error(self->status, API_AUTH_NOT_ENABLED)) {
        self->is_login = false;
        return;
    }
    self->has_failed = !top_may_retry(self->status);
    grpc_client_move_on(cli->client);
    char *error = cli_status_text(self->status);
    rewind(cli->err);
    fprintf(cli->err, "Out of date, retrying: %s\n", error);
    diagnosis_print(cli, cli->client);
    free(error);
}

static void on_done(void *arg, const grpc_status_t *status)
{
    top_live_t *self = arg;
    self->call = NULL;
    self->due_ms = cli_now_ms() + self->interval_ms;
    self->needs_redraw = true;
    if (status->code != GRPC_OK) {
        grpc_status_set(self->status, status->code, status->message);
        on_failure(self);
    } else if (!self->response) {
        grpc_status_set(self->status, GRPC_INTERNAL, "the response is missing or malformed");
        on_failure(self);
    } else {
        on_success(self);
    }
    protobuf_c_message_free_unpacked(self->response, NULL);
    self->response = NULL;
}

static void start_call(top_live_t *self)
{
    cli_t *cli = self->cli;
    Quoral__TopRequest request = QUORAL__TOP_REQUEST__INIT;
    Etcdserverpb__AuthRequest login = ETCDSERVERPB__AUTH_REQUEST__INIT;
    request.limit = (uint32_t)self->layout.limit;
    if (self->is_login) {
        login.name = cli->login.user;
        login.second = cli->login.password;
        grpc_client_set_token(cli->client, NULL);
    }
    self->due_ms = cli_now_ms() + SLOW_CALL_MS;
    self->call = streams_start(
        cli->client, self->is_login ? &login.base : &request.base,
        (grpc_stream_cfg_t){.path = self->is_login ? "/etcdserverpb.Auth/Authenticate" : TOP_PATH,
                            .timeout_ms = cli_command_timeout_ms(cli),
                            .on_message = on_message,
                            .on_done = on_done,
                            .arg = self});
}

/* ---- the screen ---- */

static void draw(top_live_t *self)
{
    buf_t text = {0};
    self->layout.trouble = slice(self->trouble, self->trouble_len);
    screen_size(&self->screen, &self->layout.columns, &self->layout.lines);
    top_sort(self->top, self->layout.sort);
    top_text(&text, self->top, &self->layout);
    screen_draw(&self->screen, buf_slice(&text));
    buf_deinit(&text);
    self->needs_redraw = false;
}

/* Shows the next table that has rows on its own, and all tables after the last one. */
static void show_next_table(top_live_t *self)
{
    top_layout_t *layout = &self->layout;
    top_section_t next = layout->is_zoomed ? layout->section + 1 : 0;
    while (next < TOP_OF_COUNT && top_row_count(self->top, next, 1) == 0) {
        next++;
    }
    layout->is_zoomed = next < TOP_OF_COUNT;
    layout->section = next;
}

static void on_input(top_live_t *self, int input)
{
    self->needs_redraw |= input != SCREEN_IDLE;
    switch (input) {
    case 's': self->layout.sort = (self->layout.sort + 1) % TOP_BY_COUNT; break;
    case 't': show_next_table(self); break;
    case 'q':
    case SCREEN_CLOSED: self->has_quit = true; break;
    default: break;
    }
}

static void on_due(top_live_t *self)
{
    if (!self->call) {
        start_call(self);
        return;
    }
    self->due_ms = INT64_MAX;
    if (ftell(self->cli->err) == 0) { /* an earlier error says more */
        fputs("Out of date, waiting for a response\n", self->cli->err);
    }
}

static void run_turn(top_live_t *self)
{
    struct pollfd fds[SCREEN_POLLFDS];
    size_t trouble_len = self->trouble_len;
    if (self->due_ms <= cli_now_ms()) {
        on_due(self);
    }
    fflush(self->cli->err);
    if (self->needs_redraw || self->trouble_len != trouble_len) {
        draw(self);
    }
    int64_t pause_ms = self->due_ms - cli_now_ms();
    screen_pollfds(&self->screen, fds);
    streams_poll(&self->cli->client, 1, fds, SCREEN_POLLFDS, pause_ms < 0 ? 0 : pause_ms);
    on_input(self, screen_process(&self->screen, fds));
    self->has_quit |= ferror(self->cli->out) != 0;
}

int top_live_run(cli_t *cli, top_layout_t layout, int64_t interval_ms, Quoral__TopResponse **top_p,
                 grpc_status_t *status)
{
    top_live_t self = {.cli = cli,
                       .layout = layout,
                       .top = *top_p,
                       .interval_ms = interval_ms,
                       .due_ms = cli_now_ms() + interval_ms,
                       .needs_redraw = true,
                       .status = status};
    if (screen_init(&self.screen, cli->in, cli->out) != 0) {
        grpc_status_set(status, GRPC_INTERNAL, strerror(errno));
        return 1;
    }
    FILE *err = cli->err;
    cli->err = open_memstream(&self.trouble, &self.trouble_len);
    while (!self.has_quit && !self.has_failed) {
        run_turn(&self);
    }
    screen_deinit(&self.screen);
    if (self.call) {
        grpc_stream_cancel(self.call);
    }
    protobuf_c_message_free_unpacked(self.response, NULL);
    fclose(cli->err);
    free(self.trouble);
    cli->err = err;
    *top_p = self.top;
    return self.has_failed;
}
