compile_quickly()

# The folders here mirror the source folders. Module names are unique across them.
# ctest runs test_<module>.c as unit.<module>. To save 230 links, most modules share the program unit_tests, and
# test_<module> is a symbolic link to it. These modules have a program of their own, because they define main() or
# replace functions of the product (tests/support/fake_api.h).
set(separate_modules
    console curve_shell directory_feed exchange gateway gateway_memory h2_conn h2_limits h2_sharing http1 intake keeper
    kv_leveldb_tables log_file native_parts native_pressure native_sessions pages_events pages_json pages_targets
    peer_join peer_outbound peer_shell runtime shared_thread)
set(libraries
    election replicator wal_writer lease applier keeper maintenance backup watch api web zmq_gateway runtime server
    utl cli client native_client etcd_files tls_shell test_support wal_writer_shell gateway_shell curve_shell
    peer_shell runtime_shell server_shell client_shell)

add_executable(unit_tests ../support/test_main.c virtual_clock.c)
target_link_options(unit_tests PRIVATE LINKER:--wrap=clock_gettime,--wrap=nanosleep,--wrap=poll)
target_link_libraries(unit_tests PRIVATE ${libraries})
file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/test_*.c)
foreach(source ${sources})
    if(QUORAL_SANITIZE MATCHES "thread")
        # Cores and their dependencies have no threads (tests/tidy checks that), so ThreadSanitizer would find nothing.
        file(STRINGS ${source} threaded REGEX "_shell\\.h|kv_leveldb|pthread|czmq|zmq\\.h" LIMIT_COUNT 1)
        if(NOT threaded)
            continue()
        endif()
    endif()
    get_filename_component(name ${source} NAME_WE)
    string(REGEX REPLACE "^test_" "" module ${name})
    if(module IN_LIST separate_modules)
        if(IS_SYMLINK ${CMAKE_CURRENT_BINARY_DIR}/${name})
            file(REMOVE ${CMAKE_CURRENT_BINARY_DIR}/${name})
        endif()
        add_executable(${name} ${source})
        target_link_libraries(${name} PRIVATE ${libraries})
        add_test(NAME unit.${module} COMMAND ${name})
    else()
        target_sources(unit_tests PRIVATE ${source})
        file(CREATE_LINK unit_tests ${CMAKE_CURRENT_BINARY_DIR}/${name} SYMBOLIC)
        add_test(NAME unit.${module} COMMAND unit_tests ${module})
    endif()
    set_tests_properties(unit.${module} PROPERTIES TIMEOUT ${TEST_TIMEOUT})
endforeach()
# These tests spend much of their time in their own reference models.
set_source_files_properties(client/native/cache/test_client_cache.c client/native/services/test_client_shards.c
    store/mvcc/write/test_mvcc_load.c store/migrate/test_legacy_repair.c actors/gateway/zmq/test_native_gaps.c
    store/record_log/test_record_log_model.c PROPERTIES COMPILE_OPTIONS -O1)
set_property(SOURCE actors/gateway/api/core/test_api_verdicts.c PROPERTY COMPILE_DEFINITIONS
    EXPECTED_TABLE="${CMAKE_CURRENT_SOURCE_DIR}/actors/gateway/api/core/verdicts.txt"
    ACTUAL_TABLE="${CMAKE_CURRENT_BINARY_DIR}/verdicts.txt")
set_tests_properties(unit.peer_shell unit.peer_join unit.peer_outbound unit.curve_shell unit.tls_relay
    PROPERTIES ENVIRONMENT "${TSAN_TCP}")

# Under ASan, these take more than half of the time. CI runs them only in the release build.
if(QUORAL_SANITIZE MATCHES "address")
    foreach(module api_access api_native api_read api_respond api_restoration api_restore api_turns api_txn applier
            applier_large apply_response data_dir_join dns election_cluster h2_limits h2_sharing instance_set
            keeper_export keeper_slow_link keeper_snapshot kv kv_leveldb kv_leveldb_merge legacy_repair mvcc_load
            mvcc_model mvcc_sweep native_gaps native_parts record_log_model restore salvage wal_dir write_window)
        set_tests_properties(unit.${module} PROPERTIES LABELS hunt)
    endforeach()
endif()

if(NOT QUORAL_SANITIZE)
    hunt_test(salvage env "QUORAL_SEEDS=@SEED@ 60" $<TARGET_FILE:unit_tests> salvage)
    hunt_test(client_shards env "QUORAL_SEEDS=@SEED@ 1000" $<TARGET_FILE:unit_tests> client_shards)
    hunt_test(curve_server env "QUORAL_SEEDS=@SEED@ 20000" $<TARGET_FILE:unit_tests> curve_server)
endif()

find_program(PROTOC protoc)
if(NOT QUORAL_PYTHON OR NOT PROTOC)
    skipped_test(field_numbers.protoc "/usr/bin/python3 or protoc is not installed")
elseif(NOT QUORAL_SANITIZE)
    add_test(NAME field_numbers.protoc
        COMMAND ${QUORAL_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/messages/field_numbers.py ${CMAKE_COMMAND} ${PROTOC}
                ${PROJECT_SOURCE_DIR}/messages ${PROJECT_BINARY_DIR}/generated/messages/field_numbers.h)
endif()

# Checks that every function in quoral.h handles invalid arguments as documented. These calls never block, so
# ThreadSanitizer would only slow them down.
if(NOT QUORAL_PYTHON)
    skipped_test(unit.null_arguments "/usr/bin/python3 is not installed")
elseif(NOT QUORAL_SANITIZE MATCHES "thread")
    set(null_arguments ${CMAKE_CURRENT_BINARY_DIR}/null_arguments_calls.h)
    file(GLOB headers CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/client/quoral.h ${PROJECT_SOURCE_DIR}/client/quoral/*.h)
    add_custom_command(OUTPUT ${null_arguments}
        COMMAND ${QUORAL_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/client/native/null_arguments.py ${headers} ${null_arguments}
        DEPENDS client/native/null_arguments.py ${headers} VERBATIM)
    add_custom_target(null_arguments_calls DEPENDS ${null_arguments})
    add_dependencies(generated_headers null_arguments_calls)
    add_executable(null_arguments client/native/null_arguments.c)
    add_dependencies(null_arguments null_arguments_calls)
    target_include_directories(null_arguments PRIVATE ${CMAKE_CURRENT_BINARY_DIR})
    target_link_libraries(null_arguments PRIVATE quoral PkgConfig::ZMQ ${CMAKE_DL_LIBS})
    target_compile_options(null_arguments PRIVATE -Wall -Wextra ${WERROR})
    add_test(NAME unit.null_arguments COMMAND null_arguments)
    set_tests_properties(unit.null_arguments PROPERTIES TIMEOUT ${TEST_TIMEOUT})
endif()

if(NOT QUORAL_SANITIZE MATCHES "thread")
    foreach(name libquoral_objects libquoral_reasons)
        add_executable(${name} client/native/${name}.c)
        target_link_libraries(${name} PRIVATE quoral test_support PkgConfig::ZMQ)
        add_test(NAME unit.${name} COMMAND ${name})
        set_tests_properties(unit.${name} PROPERTIES TIMEOUT ${TEST_TIMEOUT})
    endforeach()
endif()
add_executable(libquoral_async client/native/libquoral_async.c)
target_link_libraries(libquoral_async PRIVATE quoral test_support PkgConfig::ZMQ)
add_test(NAME unit.libquoral_async COMMAND libquoral_async)
set_tests_properties(unit.libquoral_async PROPERTIES TIMEOUT ${TEST_TIMEOUT} ENVIRONMENT "${TSAN_TCP}")
if(QUORAL_PLANTED_BUGS)
    add_subdirectory(bugs)
endif()
