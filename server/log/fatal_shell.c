#include "server/log/fatal_shell.h"

#include <limits.h>
#include <signal.h>
#include <stdatomic.h>
#include <time.h>
#include <unistd.h>

#include "server/log/log_output_shell.h"

static _Atomic(log_t *) the_log;
static atomic_flag is_written = ATOMIC_FLAG_INIT;
static atomic_int exit_status;

/* ---- text ---- */

typedef struct {
    char data[2 * PATH_MAX + 1024]; /* each byte of a path may need a backslash */
    size_t len;
} fatal_line_t;

static void add_byte(fatal_line_t *self, char byte)
{
    if (self->len < sizeof self->data) {
        self->data[self->len++] = byte;
    }
}

static void add(fatal_line_t *self, const char *text)
{
    for (; *text; text++) {
        add_byte(self, *text);
    }
}

static void add_number(fatal_line_t *self, uint64_t value, int digits)
{
    char reversed[20];
    int count = 0;
    for (; value > 0 || count < digits; value /= 10) {
        reversed[count++] = (char)('0' + value % 10);
    }
    while (count > 0) {
        add_byte(self, reversed[--count]);
    }
}

/* Appends a JSON string. Control characters become spaces; in paths from /proc, the kernel has already escaped
 * newlines. */
static void add_quoted(fatal_line_t *self, const char *text)
{
    add_byte(self, '"');
    for (; *text; text++) {
        if (*text == '"' || *text == '\\') {
            add_byte(self, '\\');
        }
        add_byte(self, (unsigned char)*text < ' ' ? ' ' : *text);
    }
    add_byte(self, '"');
}

static unsigned is_leap(unsigned year)
{
    return year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
}

static unsigned month_days(unsigned year, unsigned month)
{
    static const uint8_t days[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    return days[month] + (month == 1 ? is_leap(year) : 0);
}

/* Appends the time in the format of log_time. gmtime_r takes a lock, so the date is computed here. */
static void add_time(fatal_line_t *self)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    unsigned seconds = (unsigned)(now.tv_sec % 86400);
    unsigned day = (unsigned)(now.tv_sec / 86400);
    unsigned year = 1970;
    for (; day >= 365 + is_leap(year); year++) {
        day -= 365 + is_leap(year);
    }
    unsigned month = 0;
    for (; day >= month_days(year, month); month++) {
        day -= month_days(year, month);
    }
    const unsigned parts[] = {year,           month + 1,         day + 1,
                              seconds / 3600, seconds / 60 % 60, seconds % 60};
    for (int i = 0; i < 6; i++) {
        add_number(self, parts[i], i == 0 ? 4 : 2);
        add_byte(self, "--T::."[i]);
    }
    add_number(self, (uint64_t)now.tv_nsec / 1000, 6);
    add_byte(self, 'Z');
}

/* Appends the fields in the format of log_line. base/text/json_writer.h cannot be used, because it allocates. */
static void add_fields(fatal_line_t *self, bool console, const log_field_t *fields)
{
    for (const log_field_t *field = fields; field->type != LOG_FIELD_END; field++) {
        add(self, !console ? "," : field == fields ? "\t{" : ", ");
        add_quoted(self, field->name);
        add(self, console ? ": " : ":");
        if (field->type == LOG_FIELD_TEXT) {
            add_quoted(self, field->data);
        } else {
            add_number(self, field->number, 1);
        }
    }
    add(self, console && fields->type == LOG_FIELD_END ? "\n" : "}\n");
}

/* ---- the line ---- */

void fatal_use_log(log_t *log)
{
    atomic_store(&the_log, log);
}

void fatal_write(const char *caller, const char *text, const log_field_t *fields)
{
    static fatal_line_t line; /* the stack may not be able to grow */
    while (atomic_flag_test_and_set(&is_written)) {
        pause();
    }
    log_t *log = atomic_load(&the_log);
    bool console = log && log_is_console(log);
    add(&line, log ? LOG_FATAL_PRIORITY : "");
    add(&line, console ? "" : "{\"level\":\"fatal\",\"ts\":\"");
    add_time(&line);
    add(&line, console ? "\tfatal\t" : "\",\"caller\":\"");
    add(&line, caller);
    add(&line, console ? "\t" : "\",\"msg\":\"");
    add(&line, text);
    add(&line, console ? "" : "\"");
    add_fields(&line, console, fields);
    if (log) {
        log_write_bytes(log, line.data, line.len);
    } else {
        (void)!write(STDERR_FILENO, line.data, line.len);
    }
}

/* ---- the exit ---- */

void fatal_flush(void)
{
    log_t *log = atomic_load(&the_log);
    if (log) {
        log_flush(log);
    }
}

/* The signal is blocked until the handler returns, so a core dump shows the original location. */
static void on_crash(int number)
{
    fatal_flush();
    signal(number, SIG_DFL);
    raise(number);
}

void fatal_flush_on_crash(void)
{
    static const int crashes[] = {SIGABRT, SIGSEGV, SIGILL, SIGFPE};
    for (size_t i = 0; i < sizeof crashes / sizeof *crashes; i++) {
        struct sigaction current;
        /* Sanitizers have handlers of their own. */
        if (sigaction(crashes[i], NULL, &current) == 0 && current.sa_handler == SIG_DFL) {
            sigaction(crashes[i], &(struct sigaction){.sa_handler = on_crash}, NULL);
        }
    }
}

static void on_alarm(int number)
{
    (void)number;
    _exit(atomic_load(&exit_status));
}

void fatal_exit_soon(int status)
{
    atomic_store(&exit_status, status);
    const struct sigaction action = {.sa_handler = on_alarm};
    sigaction(SIGALRM, &action, NULL);
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGALRM);
    pthread_sigmask(SIG_UNBLOCK, &signals, NULL);
    alarm(LOG_FLUSH_S + 1);
}
