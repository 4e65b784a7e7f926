if(CMAKE_BUILD_TYPE STREQUAL "RelWithDebInfo")
    add_compile_options(-O1) # -O3 would take these programs longer to compile than it saves them
endif()

# fuzz_<x>.c defines LLVMFuzzerTestOneInput. With QUORAL_FUZZ (preset fuzz, clang) each becomes a
# libFuzzer program; otherwise the same code runs over a fixed set of inputs as test fuzz.<x>.
file(GLOB fuzzers CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/fuzz_*.c)
foreach(source ${fuzzers})
    get_filename_component(name ${source} NAME_WE)
    if(QUORAL_FUZZ)
        add_executable(${name} ${source})
        target_compile_options(${name} PRIVATE -fsanitize=fuzzer)
        target_link_options(${name} PRIVATE -fsanitize=fuzzer)
    else()
        add_executable(${name} ${source} replay.c)
        string(REPLACE "fuzz_" "" module ${name})
        add_test(NAME fuzz.${module} COMMAND ${name})
        set_tests_properties(fuzz.${module} PROPERTIES TIMEOUT 120)
    endif()
    target_link_libraries(${name} PRIVATE grpc_gateway zmq_gateway native_client render api curve wal_writer server store test_support etcd_files tls)
endforeach()
