/* Reads a key with a client that only the environment configures. For test_credentials_file.py.
 *
 *   default_client KEY TIMEOUT_MS */
#include <stdio.h>
#include <stdlib.h>

#include <quoral.h>

int main(int argc, char **argv)
{
    if (argc != 3) {
        return 2;
    }
    const quoral_client_options_t options = {.timeout_ms = (uint32_t)strtoul(argv[2], NULL, 10)};
    quoral_client_t *client = quoral_client_new(&options, NULL);
    if (!client) {
        puts(quoral_error());
        return 1;
    }
    quoral_result_t *result = quoral_get(client, quoral_str(argv[1]), NULL);
    bool has_failed = quoral_result_code(result) != QUORAL_OK;
    if (has_failed) {
        puts(quoral_result_text(result));
    }
    quoral_result_destroy(&result);
    quoral_client_destroy(&client);
    return has_failed;
}
