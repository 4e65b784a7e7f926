/* analyzer_asserts: cmocka's assertions as clang's static analyzer should see them. A failed assertion leaves the test
 * with longjmp, but cmocka's declarations do not say so. test.h includes this file for the analyzer only. */
#pragma once

#include <stddef.h>
#include <stdint.h>

void test_leave(void) __attribute__((noreturn));
#undef assert_true
#undef assert_false
#undef assert_non_null
#undef assert_null
#undef assert_int_equal
#undef assert_int_not_equal
#undef fail
#define assert_true(c)             ((c) ? (void)0 : test_leave())
#define assert_false(c)            assert_true(!(c))
#define assert_non_null(p)         assert_true((p) != NULL)
#define assert_null(p)             assert_true((p) == NULL)
#define assert_int_equal(a, b)     assert_true((uintmax_t)(a) == (uintmax_t)(b))
#define assert_int_not_equal(a, b) assert_true((uintmax_t)(a) != (uintmax_t)(b))
#define fail()                     test_leave()
