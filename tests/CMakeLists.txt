# A test that cannot run here stays in ctest's list, as skipped; its output says why.
function(skipped_test name reason)
    add_test(NAME ${name} COMMAND sh -c "echo '${reason}'; exit 77")
    set_tests_properties(${name} PROPERTIES SKIP_RETURN_CODE 77)
endfunction()

# The environment of tests that speak TCP through ZeroMQ.
set(TSAN_TCP "TSAN_OPTIONS=ignore_interceptors_accesses=1:suppressions=${CMAKE_CURRENT_SOURCE_DIR}/tsan_tcp.supp")

# Debian's, which has the modules that the tests need.
find_program(QUORAL_PYTHON NAMES python3 PATHS /usr/bin NO_DEFAULT_PATH)

add_subdirectory(support)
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
