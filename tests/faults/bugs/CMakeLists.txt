# Planted bugs, to show that store_faults bites: store_fault_bug_NAME is the program with the patched files in front of the
# store's library.
file(GLOB patches CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.patch)
foreach(patch ${patches})
    get_filename_component(name ${patch} NAME_WE)
    planted_header(${patch} Part part)
    planted_sources(${patch} ${CMAKE_CURRENT_BINARY_DIR}/${name} patched)
    add_executable(store_fault_bug_${name} ${patched} $<TARGET_OBJECTS:store_faults_objects>)
    target_link_libraries(store_fault_bug_${name} PRIVATE test_support store)
    ci_program(store_fault_bug_${name})
    ci_test(faults.bug.${name} store_fault_bug_${name} --finds --part ${part})
endforeach()
