# Planted bugs that store_faults must find. store_fault_bug_NAME is store_faults with the patched files linked ahead of
# the product's libraries.
file(GLOB patches CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.patch)
foreach(patch ${patches})
    get_filename_component(name ${patch} NAME_WE)
    planted_header(${patch} Part part)
    planted_sources(${patch} ${CMAKE_CURRENT_BINARY_DIR}/${name} patched)
    add_executable(store_fault_bug_${name} ${patched} $<TARGET_OBJECTS:store_faults_objects>)
    target_link_libraries(store_fault_bug_${name} PRIVATE test_support)
    hunt_program(store_fault_bug_${name})
    hunt_test(faults.bug.${name} $<TARGET_FILE:store_fault_bug_${name}> --finds --part ${part})
endforeach()
