# Planted bugs, to show that test_client_shards bites: shards_bug_NAME is that test with the patched files in front of
# libquoral. What it prints has to match the patch's Rule.
file(GLOB patches CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.patch)
foreach(patch ${patches})
    planted_program(${patch} shards_bug ${CMAKE_CURRENT_SOURCE_DIR}/../test_client_shards.c native_client test_support)
    add_test(NAME unit.${program} COMMAND ${program})
    set_tests_properties(unit.${program} PROPERTIES TIMEOUT 120 PASS_REGULAR_EXPRESSION "${rule}")
endforeach()
