/* file_shell, on regular files, pipes, devices and /proc. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/file_shell.h"
#include "base/min_max.h"
#include "base/prng.h"
#include "tests/support/test.h"

/* Returns a descriptor from which `content` can be read. A pipe must have space for it. */
static int open_with(slice_t content, bool is_pipe)
{
    int fds[2] = {-1, -1};
    if (is_pipe) {
        assert_int_equal(pipe2(fds, O_CLOEXEC), 0);
    } else {
        fds[0] = memfd_create("test", MFD_CLOEXEC);
        fds[1] = dup(fds[0]);
    }
    assert_int_equal(write(fds[1], content.data, content.len), content.len);
    close(fds[1]);
    return fds[0];
}

static file_result_t read_descriptor(int fd, size_t bytes_max, unsigned flags, buf_t *out)
{
    char path[64];
    snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    return file_read(path, bytes_max, flags, out);
}

TEST(files_and_pipes_are_appended_up_to_one_byte_beyond_the_bound)
{
    static uint8_t content[4096 + 2];
    for (uint64_t seed = 1; seed <= 400; seed++) {
        prng_t prng = {seed};
        /* Mostly around the size at which the buffer first grows. */
        size_t len = seed % 4 ? sizeof content - prng_below(&prng, 5) : prng_below(&prng, 3);
        size_t bytes_max = seed % 3 ? larger(len, 2) - 2 + prng_below(&prng, 5) : 1u << 20;
        unsigned flags = prng_below(&prng, 2) ? FILE_MAY_BE_CUT : 0;
        for (size_t i = 0; i < len; i++) {
            content[i] = (uint8_t)prng_next(&prng);
        }
        int fd = open_with(slice(content, len), prng_below(&prng, 2));
        slice_t before = slice("before", prng_below(&prng, 2) * 6);
        buf_t out = {0};
        buf_append(&out, before.data, before.len);
        file_result_t result = read_descriptor(fd, bytes_max, flags, &out);
        assert_int_equal(result.failure, len > bytes_max && !flags ? FILE_TOO_LARGE : FILE_OK);
        assert_true(slice_starts_with(buf_slice(&out), before));
        assert_true(slice_equal(slice_skip(buf_slice(&out), before.len),
                                slice(content, smaller(len, bytes_max + 1))));
        assert_int_equal(out.data[out.len], 0);
        buf_wipe(&out);
        close(fd);
    }
}

TEST(an_endless_file_ends_at_the_bound)
{
    buf_t out = {0};
    file_result_t result = file_read("/dev/zero", 100000, 0, &out);
    assert_string_equal(file_problem(result), "the file is too large");
    assert_int_equal(out.len, 100001);
    buf_deinit(&out);
}

TEST(a_file_in_proc_is_read_although_its_size_is_zero)
{
    buf_t out = {0};
    assert_null(file_problem(file_read("/proc/self/status", 1u << 20, FILE_ONLY_REGULAR, &out)));
    assert_non_null(strstr((const char *)out.data, "\nPid:"));
    buf_deinit(&out);
}

TEST(a_pipe_is_not_waited_for_if_the_file_must_be_regular)
{
    int fds[2];
    buf_t out = {0};
    assert_int_equal(pipe2(fds, O_CLOEXEC), 0);
    file_result_t result = read_descriptor(fds[0], 1, FILE_ONLY_REGULAR, &out);
    assert_string_equal(file_problem(result), "not a regular file");
    assert_true(S_ISFIFO(result.mode));
    close(fds[0]);
    close(fds[1]);
}

TEST(a_failure_has_its_step_and_its_errno)
{
    buf_t out = {0};
    file_result_t missing = file_read("/proc/self/missing", 1, 0, &out);
    assert_int_equal(missing.failure, FILE_CANNOT_OPEN);
    assert_int_equal(missing.error, ENOENT);
    file_result_t directory = file_read("/", 1, 0, &out);
    assert_int_equal(directory.failure, FILE_CANNOT_READ);
    assert_string_equal(file_problem(directory), strerror(EISDIR));
    buf_deinit(&out);
}
