# Rules that no compiler checks. The results do not depend on the build type.
if(QUORAL_SANITIZE)
    return()
endif()

find_program(TIDY_PYTHON python3)
if(TIDY_PYTHON)
    add_test(NAME tidy.rules
        COMMAND ${TIDY_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/tidy.py ${PROJECT_SOURCE_DIR} ${PROJECT_BINARY_DIR})
else()
    skipped_test(tidy.rules "python3 is not installed" lint)
endif()

if(TIDY_PYTHON)
    add_test(NAME tidy.orphans COMMAND ${TIDY_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/orphans.py)
else()
    skipped_test(tidy.orphans "python3 is not installed" lint)
endif()

find_program(FLAKE8 flake8)
find_program(MYPY mypy)
if(TIDY_PYTHON AND FLAKE8 AND MYPY)
    add_test(NAME tidy.python COMMAND ${TIDY_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/python.py)
else()
    skipped_test(tidy.python "flake8 or mypy is not installed" lint)
endif()

find_program(CLANG_TIDY clang-tidy)
if(TIDY_PYTHON AND CLANG_TIDY)
    add_test(NAME tidy.clang
        COMMAND ${TIDY_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/clang_tidy.py --build ${PROJECT_BINARY_DIR})
    set_tests_properties(tidy.clang PROPERTIES TIMEOUT 3600 COST 300) # the longest test starts first
else()
    skipped_test(tidy.clang "clang-tidy is not installed" lint)
endif()

# The libraries' indexes need Debian's pyzmq, and the compiler that comes with clang-tidy.
if(QUORAL_PYTHON AND CLANG_TIDY)
    add_test(NAME tidy.reference
        COMMAND ${QUORAL_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/reference.py --build ${PROJECT_BINARY_DIR})
else()
    skipped_test(tidy.reference "/usr/bin/python3 or clang-tidy is not installed" lint)
endif()

find_program(CLANG_FORMAT clang-format)
if(TIDY_PYTHON AND CLANG_FORMAT)
    add_test(NAME tidy.format COMMAND ${TIDY_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/format.py)
else()
    skipped_test(tidy.format "clang-format is not installed" lint)
endif()

foreach(linter eslint tsc shellcheck go)
    find_program(LINTER_${linter} ${linter})
    if(TIDY_PYTHON AND LINTER_${linter})
        add_test(NAME tidy.${linter} COMMAND ${TIDY_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/other_languages.py ${linter})
        set_tests_properties(tidy.${linter} PROPERTIES SKIP_RETURN_CODE 77)
    else()
        skipped_test(tidy.${linter} "${linter} is not installed" lint)
    endif()
endforeach()

# The second ./dev run must not compile everything again.
if(CMAKE_C_COMPILER_ID STREQUAL "GNU")
    add_test(NAME tidy.configured_again COMMAND ${CMAKE_COMMAND} -D source=${PROJECT_SOURCE_DIR}
        -D build=${CMAKE_CURRENT_BINARY_DIR}/configured_again -P ${CMAKE_CURRENT_SOURCE_DIR}/configured_again.cmake)
endif()

get_directory_property(lint_tests TESTS)
set_tests_properties(${lint_tests} PROPERTIES LABELS lint)
