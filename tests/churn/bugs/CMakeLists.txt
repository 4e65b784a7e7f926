# Bugs planted in the store that churn must find. churn_bug_NAME is churn with the patched files linked ahead of the
# product's library. A patch that no longer applies fails the build: plant the bug again.
#
# A random seed takes 85,000 entries on average. The seed recorded in the patch takes far fewer. If a
# change to the store or to LevelDB shifts the merges, that run continues until it finds the bug. To make it short again,
# record a seed for which this command succeeds:
#
#   churn_bug_NAME --level-2-from 0 --until-different --lockstep --entries 30000 --seed N
file(GLOB patches CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.patch)
foreach(patch ${patches})
    get_filename_component(name ${patch} NAME_WE)
    planted_header(${patch} Seed seed)
    planted_sources(${patch} ${CMAKE_CURRENT_BINARY_DIR}/${name} patched)
    add_executable(churn_bug_${name} ${patched} ${CMAKE_CURRENT_SOURCE_DIR}/../churn.c)
    target_link_libraries(churn_bug_${name} PRIVATE test_support)
    hunt_program(churn_bug_${name})
    set(arguments --level-2-from 0 --until-different --entries 2000000)
    hunt_test(churn.recorded.${name} $<TARGET_FILE:churn_bug_${name}> ${arguments} --lockstep --seed ${seed})
    hunt_test(churn.bug.${name} $<TARGET_FILE:churn_bug_${name}> ${arguments} --seed @SEED@)
endforeach()
