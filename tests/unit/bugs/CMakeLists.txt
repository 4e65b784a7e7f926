# Planted bugs that test_client_shards must find with its fixed seeds. shards_bug_NAME is that test with the patched
# files linked ahead of libquoral, and its output has to match the patch's Rule.
add_library(shards_test_objects OBJECT EXCLUDE_FROM_ALL ../client/native/services/test_client_shards.c)
target_link_libraries(shards_test_objects PRIVATE native_client test_support)
file(GLOB patches CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.patch)
foreach(patch ${patches})
    planted_program(${patch} shards_bug $<TARGET_OBJECTS:shards_test_objects> native_client test_support)
    hunt_program(${program})
    hunt_test(${program} $<TARGET_FILE:${program}>)
    set_tests_properties(hunt.${program} PROPERTIES PASS_REGULAR_EXPRESSION "${rule}")
endforeach()

# The same for test_curve_server, with the patches in curve/. Each Rule names the test that must fail.
add_library(curve_test_objects OBJECT EXCLUDE_FROM_ALL ../net/zmtp/test_curve_server.c)
target_link_libraries(curve_test_objects PRIVATE zmtp test_support)
file(GLOB patches CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/curve/*.patch)
foreach(patch ${patches})
    planted_program(${patch} curve_bug $<TARGET_OBJECTS:curve_test_objects> zmtp test_support)
    hunt_program(${program})
    hunt_test(${program} $<TARGET_FILE:${program}>)
    set_tests_properties(hunt.${program} PROPERTIES PASS_REGULAR_EXPRESSION "${rule}")
endforeach()
