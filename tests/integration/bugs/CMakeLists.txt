# Planted bugs that test_gaps.py must find; README.md lists them. gap_bug_NAME is gap_caches with the patched files
# linked ahead of libquoral.
file(GLOB patches CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.patch)
foreach(patch ${patches})
    planted_program(${patch} gap_bug ${CMAKE_CURRENT_SOURCE_DIR}/../programs/gap_caches.c native_client_shell)
    target_include_directories(${program} PRIVATE ${PROJECT_SOURCE_DIR}/client)
    ci_program(${program})
endforeach()

# For test_shards.py: a worker whose shards are handed over before it has released them.
planted_sources(${PROJECT_SOURCE_DIR}/tests/unit/bugs/released_early.patch ${CMAKE_CURRENT_BINARY_DIR}/released_early patched)
add_executable(shards_bug_worker ${patched} ${CMAKE_CURRENT_SOURCE_DIR}/../programs/shard_worker.c)
target_include_directories(shards_bug_worker PRIVATE ${PROJECT_SOURCE_DIR}/client)
target_link_libraries(shards_bug_worker PRIVATE native_client_shell)
ci_program(shards_bug_worker)
