# The label of a test says which command runs it:
#
#   none   ./dev test: needs only the build's packages and Python with zmq and protobuf
#   ci     .ci/run
#   lint   .ci/run, and ./dev check for the changed files
#   hunt   ./dev hunt: searches that start from the seed in QUORAL_SEED

# Programs that are not part of the default target: planted bugs and benchmarks. The hunt also builds hunt_programs.
add_custom_target(ci_programs)
add_custom_target(hunt_programs)
add_dependencies(hunt_programs ci_programs)
function(ci_program)
    set_target_properties(${ARGN} PROPERTIES EXCLUDE_FROM_ALL ON)
    add_dependencies(ci_programs ${ARGN})
endfunction()

function(hunt_program)
    set_target_properties(${ARGN} PROPERTIES EXCLUDE_FROM_ALL ON)
    add_dependencies(hunt_programs ${ARGN})
endfunction()

# The only part of a build that clang-tidy needs.
add_custom_target(generated_headers)
add_dependencies(generated_headers quoral_protos)

# Timeouts only stop tests that hang. They are long enough for a sanitizer on a busy machine.
set(TEST_TIMEOUT 900)

# ci_test(NAME COMMAND...)
function(ci_test name)
    add_test(NAME ${name} COMMAND ${ARGN})
    set_tests_properties(${name} PROPERTIES LABELS ci TIMEOUT ${TEST_TIMEOUT})
endfunction()

# hunt_test(NAME COMMAND...): adds the test hunt.NAME. @SEED@ in an argument stands for the value of QUORAL_SEED.
function(hunt_test name)
    add_test(NAME hunt.${name} COMMAND ${PROJECT_SOURCE_DIR}/tests/support/with-seed ${ARGN})
    set_tests_properties(hunt.${name} PROPERTIES LABELS hunt TIMEOUT 3600)
endfunction()

# For directories with a lot of test code that spends its time in the product: optimizing it, or describing its
# variables, would take longer than running it. The presets dev and clang keep their full debug information.
macro(compile_quickly)
    if(CMAKE_BUILD_TYPE STREQUAL "RelWithDebInfo" OR (QUORAL_SANITIZE AND NOT QUORAL_FUZZ))
        add_compile_options(-O0 -g1)
    endif()
endmacro()

# skipped_test(NAME REASON [LABEL])
# A test that cannot run here stays in ctest's list, as skipped; its output says why.
function(skipped_test name reason)
    add_test(NAME ${name} COMMAND sh -c "echo '${reason}'; exit 77")
    set_tests_properties(${name} PROPERTIES SKIP_RETURN_CODE 77 LABELS "${ARGN}")
endfunction()

# The environment of tests that speak TCP through ZeroMQ.
set(TSAN_TCP "TSAN_OPTIONS=ignore_interceptors_accesses=1:suppressions=${CMAKE_CURRENT_SOURCE_DIR}/tsan_tcp.supp")

# Use Debian's Python, which has the modules that the tests need.
find_program(QUORAL_PYTHON NAMES python3 PATHS /usr/bin NO_DEFAULT_PATH)

add_subdirectory(support)
if(QUORAL_FUZZ)
    add_subdirectory(fuzz)
    return()
endif()
add_subdirectory(unit)
add_subdirectory(integration)
if(NOT QUORAL_SANITIZE)
    add_subdirectory(python)
endif()
add_subdirectory(bench)
add_subdirectory(tidy)
add_subdirectory(faults)
add_subdirectory(model)
if(NOT QUORAL_SANITIZE MATCHES "thread") # these programs have one thread each
    add_subdirectory(fuzz)
    add_subdirectory(scenarios)
    add_subdirectory(sim)
endif()
add_subdirectory(churn)
