# Planted bugs, to show that the simulator bites: README.md has the table. Each NAME.patch says what it breaks, by which
# rule that must be found and within how many seeds; sim_bug_NAME is the simulator with the patched files in front of the
# product's libraries, run with the Options that the patch names. A patch that no longer applies fails the build: plant the
# bug again (git diff makes such files).
add_custom_target(sim_bugs ALL)
file(GLOB patches CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.patch)
foreach(patch ${patches})
    get_filename_component(name ${patch} NAME_WE)
    planted_header(${patch} Rule rule)
    planted_header(${patch} Seeds seeds)
    planted_header(${patch} First first)
    planted_header(${patch} Options options)
    separate_arguments(options)
    if(NOT rule OR NOT seeds MATCHES "^[0-9]+$")
        message(FATAL_ERROR "${patch} must say 'Rule: REGEX' and 'Seeds: N'")
    endif()
    if(NOT first)
        set(first 1)
    endif()
    planted_sources(${patch} ${CMAKE_CURRENT_BINARY_DIR}/${name} patched)
    add_executable(sim_bug_${name} EXCLUDE_FROM_ALL ${patched} $<TARGET_OBJECTS:sim_objects>)
    target_link_libraries(sim_bug_${name} PRIVATE test_support native_client)
    add_dependencies(sim_bugs sim_bug_${name})
    add_test(NAME sim.bug.${name}
        COMMAND sim_bug_${name} --bug ${name} --rule ${rule} --first ${first} --seeds ${seeds} ${options})
    set_tests_properties(sim.bug.${name} PROPERTIES TIMEOUT 300)
endforeach()
add_test(NAME sim.failure COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/failure.sh $<TARGET_FILE:sim_bug_span_without_overlay>)
