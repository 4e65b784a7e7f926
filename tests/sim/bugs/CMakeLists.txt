# Planted bugs that the simulator must find; README.md lists them. sim_bug_NAME is the simulator with the patched files
# linked ahead of the product's libraries. A patch that no longer applies fails the build: plant the bug again.
add_compile_options(-O1 -g1)
add_link_options(-Wl,--strip-debug) # halves the time of these links
include(CheckLinkerFlag)
check_linker_flag(C -fuse-ld=gold QUORAL_HAS_GOLD)
if(QUORAL_HAS_GOLD)
    add_link_options(-fuse-ld=gold) # halves it again
endif()
file(GLOB patches CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.patch)
foreach(patch ${patches})
    planted_program(${patch} sim_bug $<TARGET_OBJECTS:sim_objects> test_support native_client)
    get_filename_component(name ${patch} NAME_WE)
    planted_header(${patch} Seed seed)
    planted_header(${patch} Options options)
    separate_arguments(options)
    if(NOT seed MATCHES "^[0-9]+$")
        message(FATAL_ERROR "${patch} must say 'Seed: N'")
    endif()
    set(arguments --bug ${name} --rule ${rule} ${options})
    ci_test(sim.bug.${name} ${program} ${arguments} --seed ${seed})
    # The search ends at the first seed that finds the bug. The rarest bugs take about 100.
    hunt_test(sim.bug.${name} $<TARGET_FILE:${program}> ${arguments} --first @SEED@ --seeds 5000)
endforeach()
ci_test(sim.failure ${CMAKE_CURRENT_SOURCE_DIR}/failure.sh $<TARGET_FILE:sim_bug_span_without_overlay>)
