# Mistakes planted in the store, one by one, which churn must find: churn_bug_NAME is churn with the patched files in front
# of the product's library. A patch that no longer applies fails the build: plant the mistake again.
file(GLOB patches CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.patch)
foreach(patch ${patches})
    get_filename_component(name ${patch} NAME_WE)
    planted_sources(${patch} ${CMAKE_CURRENT_BINARY_DIR}/${name} patched)
    add_executable(churn_bug_${name} ${patched} ${CMAKE_CURRENT_SOURCE_DIR}/../churn.c)
    target_link_libraries(churn_bug_${name} PRIVATE test_support)
    ci_program(churn_bug_${name})
    # Chance shows it, after 85,000 entries on average; a busy machine does fewer than 3,000 a second.
    ci_test(churn.bug.${name} churn_bug_${name} --level-2-from 0 --entries 2000000 --until-different)
endforeach()
