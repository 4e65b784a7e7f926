# Rules that no compiler checks.
# What .clang-tidy names, of the part below; all of it takes minutes: `./dev hunt`.
# It needs the command lines of a build with clang.
find_program(RUN_CLANG_TIDY run-clang-tidy)
if(NOT CMAKE_C_COMPILER_ID MATCHES "Clang")
    # The preset asan has it.
elseif(NOT RUN_CLANG_TIDY)
    skipped_test(tidy.clang "clang-tidy is not installed")
else()
    add_test(NAME tidy.clang
        COMMAND ${RUN_CLANG_TIDY} -quiet -j 2 -p ${PROJECT_BINARY_DIR}
            "^${PROJECT_SOURCE_DIR}/(messages|actors/http|actors/grpc_gateway)/[^/]*\\.c$"
        WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
    set_tests_properties(tidy.clang PROPERTIES TIMEOUT 600 PROCESSORS 2)
endif()

# What follows finds the same in every build.
if(QUORAL_SANITIZE)
    return()
endif()

find_program(TIDY_PYTHON python3)
if(TIDY_PYTHON)
    add_test(NAME tidy.rules
        COMMAND ${TIDY_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/tidy.py ${PROJECT_SOURCE_DIR} ${PROJECT_BINARY_DIR})
else()
    skipped_test(tidy.rules "python3 is not installed")
endif()

find_program(FLAKE8 flake8)
find_program(MYPY mypy)
if(TIDY_PYTHON AND FLAKE8 AND MYPY)
    add_test(NAME tidy.python COMMAND ${TIDY_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/python.py ${PROJECT_SOURCE_DIR})
else()
    skipped_test(tidy.python "flake8 or mypy is not installed")
endif()

find_program(CLANG_FORMAT clang-format)
if(CLANG_FORMAT)
    file(GLOB_RECURSE formatted RELATIVE ${PROJECT_SOURCE_DIR} CONFIGURE_DEPENDS
        ${PROJECT_SOURCE_DIR}/base/*.[ch] ${PROJECT_SOURCE_DIR}/messages/*.[ch] ${PROJECT_SOURCE_DIR}/net/*.[ch]
        ${PROJECT_SOURCE_DIR}/store/*.[ch] ${PROJECT_SOURCE_DIR}/actors/*.[ch] ${PROJECT_SOURCE_DIR}/server/*.[ch]
        ${PROJECT_SOURCE_DIR}/client/*.[ch] ${PROJECT_SOURCE_DIR}/cli/*.[ch])
    add_test(NAME tidy.format COMMAND ${CLANG_FORMAT} --dry-run -Werror ${formatted}
        WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
else()
    skipped_test(tidy.format "clang-format is not installed")
endif()

# The second ./dev run must not compile everything again.
if(CMAKE_C_COMPILER_ID STREQUAL "GNU")
    add_test(NAME tidy.configured_again COMMAND ${CMAKE_COMMAND} -D source=${PROJECT_SOURCE_DIR}
        -D build=${CMAKE_CURRENT_BINARY_DIR}/configured_again -P ${CMAKE_CURRENT_SOURCE_DIR}/configured_again.cmake)
endif()
