/* Bytes in JSON, as etcdctl prints them. */
#include <stdlib.h>
#include <string.h>

#include "base/text/json_writer.h"
#include "tests/support/test.h"

TEST(bytes_become_base64)
{
    static const struct {
        const char *bytes, *text;
    } cases[] = {{"", "\"\""},
                 {"f", "\"Zg==\""},
                 {"fo", "\"Zm8=\""},
                 {"foo", "\"Zm9v\""},
                 {"\xff\xfe\xfd~", "\"//79fg==\""}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        buf_t out = {0};
        json_write_base64(&(json_writer_t){.out = &out}, NULL, slice_str(cases[i].bytes));
        char *text = buf_take_text(&out);
        assert_string_equal(text, cases[i].text);
        free(text);
    }
}
