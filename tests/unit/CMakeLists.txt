if(CMAKE_BUILD_TYPE STREQUAL "RelWithDebInfo")
    add_compile_options(-O1) # -O3 would take these programs longer to compile than it saves them
endif()

# One program per module: test_<module>.c, run by ctest as unit.<module>.
file(GLOB unit_tests CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/test_*.c)
set(timeout 600) # for what hangs: on a busy machine, or with a sanitizer, they take up to ten times as long
foreach(source ${unit_tests})
    if(QUORAL_SANITIZE MATCHES "thread")
        # Cores and what they are made of have no threads, which tests/tidy checks: there is nothing to find.
        file(STRINGS ${source} threaded REGEX "_shell\\.h|kv_leveldb|pthread|czmq|zmq\\.h" LIMIT_COUNT 1)
        if(NOT threaded)
            continue()
        endif()
    endif()
    get_filename_component(name ${source} NAME_WE)
    string(REPLACE "test_" "" module ${name})
    add_executable(${name} ${source})
    target_link_libraries(${name} PRIVATE
        election replicator wal_writer lease applier keeper upkeep backup watch api grpc_gateway zmq_gateway runtime server utl cli client native_client etcd_files tls_shell test_support)
    foreach(shell wal_writer_shell store_shell grpc_gateway_shell curve_shell peer_shell runtime_shell server_shell client_shell)
        if(TARGET ${shell})
            target_link_libraries(${name} PRIVATE ${shell})
        endif()
    endforeach()
    add_test(NAME unit.${module} COMMAND ${name})
    set_tests_properties(unit.${module} PROPERTIES TIMEOUT ${timeout})
endforeach()
# __FILE__ would not do: with ccache's base_dir it is relative, or another tree's.
if(TARGET test_options)
    target_compile_definitions(test_options PRIVATE SOURCE_DIRECTORY="${PROJECT_SOURCE_DIR}")
endif()
set_tests_properties(unit.peer_shell unit.peer_join unit.curve_shell unit.tls_relay PROPERTIES ENVIRONMENT "${TSAN_TCP}")

# What quoral.h promises of wrong arguments, for all functions that it declares. They wait for nothing: ThreadSanitizer would
# only slow them down.
if(NOT QUORAL_PYTHON)
    skipped_test(unit.null_arguments "/usr/bin/python3 is not installed")
elseif(NOT QUORAL_SANITIZE MATCHES "thread")
    set(null_arguments ${CMAKE_CURRENT_BINARY_DIR}/null_arguments_calls.h)
    file(GLOB headers CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/client/quoral.h ${PROJECT_SOURCE_DIR}/client/quoral/*.h)
    add_custom_command(OUTPUT ${null_arguments}
        COMMAND ${QUORAL_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/null_arguments.py ${headers} ${null_arguments}
        DEPENDS null_arguments.py ${headers} VERBATIM)
    add_executable(null_arguments null_arguments.c ${null_arguments})
    target_include_directories(null_arguments PRIVATE ${CMAKE_CURRENT_BINARY_DIR})
    target_link_libraries(null_arguments PRIVATE quoral)
    target_compile_options(null_arguments PRIVATE -Wall -Wextra -Werror)
    add_test(NAME unit.null_arguments COMMAND null_arguments)
    set_tests_properties(unit.null_arguments PROPERTIES TIMEOUT ${timeout})
endif()

if(NOT QUORAL_SANITIZE MATCHES "thread")
    foreach(name libquoral_objects libquoral_reasons)
        add_executable(${name} ${name}.c)
        target_link_libraries(${name} PRIVATE quoral test_support PkgConfig::ZMQ)
        add_test(NAME unit.${name} COMMAND ${name})
        set_tests_properties(unit.${name} PROPERTIES TIMEOUT ${timeout})
    endforeach()
endif()
add_executable(libquoral_async libquoral_async.c)
target_link_libraries(libquoral_async PRIVATE quoral test_support PkgConfig::ZMQ)
add_test(NAME unit.libquoral_async COMMAND libquoral_async)
set_tests_properties(unit.libquoral_async PROPERTIES TIMEOUT ${timeout} ENVIRONMENT "${TSAN_TCP}")
if(QUORAL_PLANTED_BUGS)
    add_subdirectory(bugs)
endif()
