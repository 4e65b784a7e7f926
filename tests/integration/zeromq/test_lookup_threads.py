"""A name lookup of libquoral that is still running harms neither a forked child nor a program that calls dlclose."""

import pathlib

import pytest

from harness import support
from harness.public_api import run

PROGRAM = r"""
#define _GNU_SOURCE
#include <assert.h>
#include <dlfcn.h>
#include <netdb.h>
#include <quoral.h>
#include <stdatomic.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
#define CALL(name) ((__typeof__(name) *)dlsym(library, #name))

static atomic_int started, running;

/* Time stands still, so that the lookup counts as new however slow the machine is. */
int clock_gettime(clockid_t clock, struct timespec *now)
{
    *now = (struct timespec){.tv_sec = 1000};
    return 0;
}

int getaddrinfo(const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **found)
{
    if (!(hints->ai_flags & AI_NUMERICHOST) && !started) {
        running = 1;
        started = 1;
        usleep(200000);
        running = 0;
    }
    return EAI_NONAME;
}

int main(int argc, char **argv)
{
    void *library = dlopen(argv[1], RTLD_NOW);
    quoral_client_t *client = CALL(quoral_client_new)(&(quoral_client_options_t){.endpoints = "slow.test:1"}, NULL);
    while (!started) {
        usleep(1000);
    }
    if (strcmp(argv[2], "fork") == 0) {
        int status = 1;
        if (fork() == 0) {
            _exit(running);
        }
        assert(wait(&status) > 0 && status == 0);
    } else {
        CALL(quoral_client_destroy)(&client);
        dlclose(library);
        assert(dlopen(argv[1], RTLD_NOW | RTLD_NOLOAD));
    }
    _exit(0);
}
"""


@pytest.mark.parametrize("call", ["fork", "dlclose"])
def test_a_call_during_a_lookup_is_safe(build, directory, call):
    support.need_programs("cc")
    if b"san_init" in pathlib.Path(build.library).read_bytes():
        support.skip("a plain program cannot load a library that was built with a sanitizer")
    program = str(pathlib.Path(directory, "host"))
    pathlib.Path(program + ".c").write_text(PROGRAM, "utf-8")
    run("cc", "-I", support.ROOT + "/client", program + ".c", "-o", program, "-rdynamic", "-ldl")
    run(program, build.library, call)
