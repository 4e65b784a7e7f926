# Planted bugs that the simulator must find; README.md lists them. sim_bug_NAME is the simulator with the patched files
# linked ahead of the product's libraries.
add_compile_options(-O1 -g1)
add_compile_options(-DNDEBUG -w) # an assertion beside the bug would stop the run before the simulator's rule can
add_link_options(-Wl,--strip-debug) # halves the time of these links
file(GLOB patches CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.patch)
foreach(patch ${patches})
    planted_program(${patch} sim_bug $<TARGET_OBJECTS:sim_objects> test_support native_client web)
    get_filename_component(name ${patch} NAME_WE)
    add_dependencies(hunt_programs ${program})
    planted_header(${patch} Options options)
    separate_arguments(options)
    set(arguments --bug ${name} --rule ${rule} ${options})
    ci_test(sim.patch.${name} ${PATCH_TOOL} --dry-run --force -p1 -d ${PROJECT_SOURCE_DIR} -i ${patch})
    # The search ends at the first seed that finds the bug. The rarest bugs can take a thousand.
    hunt_test(sim.bug.${name} $<TARGET_FILE:${program}> ${arguments} --first @SEED@ --seeds 5000)
endforeach()
ci_program(sim_bug_span_without_overlay)
ci_test(sim.failure ${CMAKE_CURRENT_SOURCE_DIR}/failure.sh $<TARGET_FILE:sim_bug_span_without_overlay>)
