# Benchmarks are run by hand. CI builds them, so that they keep compiling.
file(GLOB benches CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/bench_*.c)
foreach(source ${benches})
    get_filename_component(name ${source} NAME_WE)
    add_executable(${name} ${source})
    target_link_libraries(${name} PRIVATE web test_support)
    ci_program(${name})
endforeach()

# The load generator of ./dev bench.
file(GLOB load CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/load*.c)
add_executable(load ${load} ../support/curve_client.c)
target_link_libraries(load PRIVATE client_shell zmtp m)

# The load generator for the ZeroMQ protocol.
add_executable(native_load native_load.c)
target_link_libraries(native_load PRIVATE native_client_shell PkgConfig::ZMQ)

# The load generator that uses libquoral.
add_executable(client_load client_load.c)
target_link_libraries(client_load PRIVATE quoral Threads::Threads)
target_include_directories(client_load PRIVATE ${PROJECT_SOURCE_DIR})

# A careless client, for bench_noisy.py.
add_executable(flood_load flood_load.c)
target_link_libraries(flood_load PRIVATE client_shell quoral)

# Thousands of instances that watch a key, for timing_services.py.
add_executable(applied_load applied_load.c)
target_link_libraries(applied_load PRIVATE quoral)

# Workers and callers that compare a pool with a bare DEALER, for timing_pool.py.
add_executable(pool_load pool_load.c)
target_link_libraries(pool_load PRIVATE quoral PkgConfig::ZMQ m)

# The load generator for TLS handshakes and idle connections.
add_executable(tls_load tls_load.c)
target_link_libraries(tls_load PRIVATE tls_shell)

# Gives a member's syncs the duration of a real disk's, for bench_datacenter.py.
add_executable(emulate_syncs emulate_syncs.c)
target_compile_definitions(emulate_syncs PRIVATE _GNU_SOURCE)

ci_program(load native_load client_load flood_load pool_load tls_load emulate_syncs)
