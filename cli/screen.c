#include "cli/screen.h"

#include <errno.h>
#include <sys/ioctl.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "cli/environment.h"

/* The alternate screen, no cursor, and no line wrapping; and the reverse. */
#define ENTER      "\033[?1049h\033[?25l\033[?7l"
#define LEAVE      "\033[?7h\033[?25h\033[?1049l"
#define HOME       "\033[H"
#define ERASE_LINE "\033[K"
#define ERASE_REST "\033[J"

enum { DEFAULT_COLUMNS = 80, DEFAULT_LINES = 24 }; /* a serial line reports no size */

bool screen_is_supported(FILE *out, char *const *env)
{
    const char *term = env ? environment_get(env, "TERM") : NULL;
    return isatty(fileno(out)) && term && strcmp(term, "dumb") != 0;
}

static void apply_modes(const screen_t *self)
{
    struct termios modes = self->modes_before;
    modes.c_lflag &= ~(tcflag_t)(ECHO | ICANON);
    modes.c_cc[VMIN] = 1;
    modes.c_cc[VTIME] = 0;
    tcsetattr(fileno(self->out), TCSANOW, &modes);
    fputs(ENTER, self->out);
}

static void enter(screen_t *self)
{
    /* A background job stops in tcdrain until it is in the foreground. It must stay killable until then, and must not
     * save the modes of the shell's line editor. */
    tcdrain(fileno(self->out));
    pthread_sigmask(SIG_BLOCK, &self->handled, &self->mask_before);
    tcgetattr(fileno(self->out), &self->modes_before);
    apply_modes(self);
}

static void leave(screen_t *self)
{
    fputs(LEAVE, self->out);
    fflush(self->out);
    tcsetattr(fileno(self->out), TCSANOW, &self->modes_before);
    pthread_sigmask(SIG_SETMASK, &self->mask_before, NULL);
}

int screen_init(screen_t *self, FILE *in, FILE *out)
{
    static const int numbers[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGTSTP, SIGCONT, SIGWINCH};
    *self = (screen_t){.out = out, .keyboard = in && isatty(fileno(in)) ? fileno(in) : -1};
    sigemptyset(&self->handled);
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        sigaddset(&self->handled, numbers[i]);
    }
    self->signals = signalfd(-1, &self->handled, SFD_CLOEXEC | SFD_NONBLOCK);
    if (self->signals < 0) {
        return -1;
    }
    enter(self);
    return 0;
}

void screen_deinit(screen_t *self)
{
    leave(self);
    close(self->signals);
}

void screen_size(const screen_t *self, size_t *columns_p, size_t *lines_p)
{
    struct winsize size = {0};
    ioctl(fileno(self->out), TIOCGWINSZ, &size);
    *columns_p = size.ws_col ? size.ws_col : DEFAULT_COLUMNS;
    *lines_p = size.ws_row ? size.ws_row : DEFAULT_LINES;
}

void screen_draw(screen_t *self, slice_t text)
{
    /* Erasing after a line would remove its last character if it fills the width, so erasing comes first. */
    fputs(HOME, self->out);
    while (text.len > 0) {
        size_t len = (size_t)((const uint8_t *)memchr(text.data, '\n', text.len) - text.data);
        bool is_last = len + 1 == text.len;
        fputs(is_last ? ERASE_REST : ERASE_LINE, self->out);
        fwrite(text.data, 1, len, self->out);
        fputs(is_last ? "" : "\r\n", self->out); /* a newline in the last row would scroll */
        text = slice_skip(text, len + 1);
    }
    fflush(self->out);
}

void screen_pollfds(const screen_t *self, struct pollfd fds[SCREEN_POLLFDS])
{
    fds[0] = (struct pollfd){.fd = self->signals, .events = POLLIN};
    fds[1] = (struct pollfd){.fd = self->keyboard, .events = POLLIN};
}

static void on_signal(screen_t *self, int number)
{
    if (number == SIGCONT) { /* SIGSTOP cannot be caught, and the shell has reset the modes since */
        apply_modes(self);
    } else if (number != SIGWINCH) {
        leave(self);
        (void)raise(number);
        enter(self);
    }
}

int screen_process(screen_t *self, const struct pollfd fds[SCREEN_POLLFDS])
{
    struct signalfd_siginfo info;
    if (fds[0].revents && read(self->signals, &info, sizeof info) == sizeof info) {
        on_signal(self, (int)info.ssi_signo);
        return SCREEN_REDRAW;
    }
    if (!fds[1].revents) {
        return SCREEN_IDLE;
    }
    uint8_t key = 0;
    ssize_t len = read(self->keyboard, &key, 1);
    if (len < 0 && (errno == EINTR || errno == EAGAIN)) {
        return SCREEN_IDLE;
    }
    return len == 1 ? key : SCREEN_CLOSED;
}
