# Planted bugs, to show that gaps.py bites: README.md. gap_bug_NAME is gap_caches with the patched files in front of
# libquoral.
file(GLOB patches CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.patch)
foreach(patch ${patches})
    planted_program(${patch} gap_bug ${CMAKE_CURRENT_SOURCE_DIR}/../gap_caches.c native_client_shell)
    target_include_directories(${program} PRIVATE ${PROJECT_SOURCE_DIR}/client)
    integration_test(${program} 180 ../gaps.py --programs ${PROJECT_BINARY_DIR} --caches 40
        --caches-program $<TARGET_FILE:${program}> --rule ${rule})
endforeach()

# shards.py with workers whose shards go before they have let go of them.
planted_sources(${PROJECT_SOURCE_DIR}/tests/unit/bugs/released_early.patch ${CMAKE_CURRENT_BINARY_DIR}/released_early patched)
add_executable(shards_bug_worker ${patched} ${CMAKE_CURRENT_SOURCE_DIR}/../shard_worker.c)
target_include_directories(shards_bug_worker PRIVATE ${PROJECT_SOURCE_DIR}/client)
target_link_libraries(shards_bug_worker PRIVATE native_client_shell)
integration_test(shards_bug 120 ../shards.py --programs ${PROJECT_BINARY_DIR} --worker $<TARGET_FILE:shards_bug_worker>)
if(QUORAL_PYTHON)
    set_tests_properties(integration.shards_bug PROPERTIES PASS_REGULAR_EXPRESSION "before it had let go")
endif()
