# The deterministic simulator: whole clusters, virtual time, faults from a seed.
file(GLOB sim_sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/sim_*.c)
add_library(sim_objects OBJECT ${sim_sources})
target_link_libraries(sim_objects PUBLIC test_support native_client web)
add_executable(sim $<TARGET_OBJECTS:sim_objects>)
target_link_libraries(sim PRIVATE test_support native_client web)

# Each mode changes what happens in a seed, so each has its own run:
#   --history      members compact automatically
#   --instances    instances of a service take a share of the steps
#   --lost-history a disk is rolled back, and members with the lost entries return
#   --absent-founder  a majority of a new cluster starts without the last member
#   --checkpoints  members record the remaining TTL of leases
#   --stalls       actors stop in the middle of a turn
#   --pipelines    clients pipeline puts, which must survive faults of the leader
#   --full-disks   disks fill, and are freed again
#   --programs     libquoral's cores and etcd's clients use both gateways, beside a sick member and in outages
#   --join         members form and repair the cluster; `--scenario each` runs one directed scenario per seed
#   --accident     an operator's mistake could split the cluster; `each` takes the accidents in turn
#   --operation    a legitimate operation must cause no conflict; it also accepts `each`
#   --unattended   a long run in which nobody administers the cluster
add_test(NAME sim.short COMMAND sim --seeds 15)
set_tests_properties(sim.short PROPERTIES TIMEOUT ${TEST_TIMEOUT})
if(QUORAL_SANITIZE OR CMAKE_BUILD_TYPE STREQUAL "Debug")
    ci_test(sim.history sim --first 16 --seeds 3 --history 1000)
    ci_test(sim.instances sim --first 21 --seeds 3 --instances)
    ci_test(sim.lost_history sim --seeds 3 --lost-history)
    ci_test(sim.checkpoints sim --first 26 --seeds 3 --checkpoints)
    ci_test(sim.full_disks sim --first 31 --seeds 2 --full-disks --pipelines)
    ci_test(sim.programs sim --seeds 2 --programs)
    ci_test(sim.unattended sim --seeds 1 --unattended --seconds 600)
    ci_test(sim.join sim --seeds 4 --join)
    ci_test(sim.accidents sim --first 5 --seeds 1 --accident each)
    ci_test(sim.operations sim --seeds 1 --operation first_machine_replaced)
    hunt_test(sim.seeds $<TARGET_FILE:sim> --first @SEED@ --seeds 20)
    hunt_test(sim.programs $<TARGET_FILE:sim> --first @SEED@ --seeds 100 --programs)
else()
    # With 100 seeds or more, the simulator also checks that each kind of fault has occurred.
    ci_test(sim.seeds sim --first 16 --seeds 100)
    ci_test(sim.history sim --seeds 15 --history 1000)
    ci_test(sim.instances sim --seeds 20 --instances)
    ci_test(sim.lost_history sim --seeds 40 --lost-history)
    ci_test(sim.lost_history_unplanned_commit sim --seed 51628302 --lost-history)
    ci_test(sim.absent_founder sim --seeds 8 --absent-founder)
    ci_test(sim.checkpoints sim --seeds 10 --checkpoints)
    ci_test(sim.stalls sim --seeds 10 --stalls)
    ci_test(sim.pipelines sim --seeds 15 --pipelines)
    ci_test(sim.commit_ahead_of_wal sim --seed 404842781 --pipelines)
    ci_test(sim.full_disks sim --seeds 15 --full-disks)
    ci_test(sim.join_full_disks sim --seeds 10 --join --full-disks --pipelines)
    ci_test(sim.programs sim --seeds 100 --programs)
    ci_test(sim.leader_deposed_after_outage sim --seed 404845103 --programs)
    ci_test(sim.unattended sim --seeds 1 --unattended --seconds 1800)
    ci_test(sim.join sim --seeds 40 --join)
    # The rules once misjudged these runs: an early wipe in a static cluster, and a member that misses two removals.
    ci_test(sim.early_wipe sim --seed 202093431 --join)
    ci_test(sim.missed_removals sim --seed 202093478 --instances)
    ci_test(sim.join_scenarios sim --seeds 33 --scenario each)
    ci_test(sim.accidents sim --seeds 18 --accident each)
    ci_test(sim.link_follows_drill sim --seed 10 --accident drill_beside_idle_cluster)
    ci_test(sim.operations sim --seeds 5 --operation each)
    hunt_test(sim.seeds $<TARGET_FILE:sim> --first @SEED@ --seeds 400)
    hunt_test(sim.history $<TARGET_FILE:sim> --first @SEED@ --seeds 60 --history 1000)
    hunt_test(sim.instances $<TARGET_FILE:sim> --first @SEED@ --seeds 90 --instances)
    hunt_test(sim.lost_history $<TARGET_FILE:sim> --first @SEED@ --seeds 500 --lost-history)
    hunt_test(sim.checkpoints $<TARGET_FILE:sim> --first @SEED@ --seeds 100 --checkpoints)
    hunt_test(sim.stalls $<TARGET_FILE:sim> --first @SEED@ --seeds 90 --stalls)
    hunt_test(sim.pipelines $<TARGET_FILE:sim> --first @SEED@ --seeds 200 --pipelines)
    hunt_test(sim.full_disks $<TARGET_FILE:sim> --first @SEED@ --seeds 200 --full-disks --pipelines)
    hunt_test(sim.join_full_disks $<TARGET_FILE:sim> --first @SEED@ --seeds 90 --join --full-disks --pipelines)
    hunt_test(sim.programs $<TARGET_FILE:sim> --first @SEED@ --seeds 3000 --programs)
    hunt_test(sim.join_programs $<TARGET_FILE:sim> --first @SEED@ --seeds 2000 --join --programs)
    # Each of their seeds takes about a second, and the hunt runs more searches than there are cores.
    set_tests_properties(hunt.sim.programs hunt.sim.join_programs PROPERTIES TIMEOUT 14400)
    hunt_test(sim.join $<TARGET_FILE:sim> --first @SEED@ --seeds 600 --join)
    hunt_test(sim.join_long $<TARGET_FILE:sim> --first @SEED@ --seeds 150 --join --seconds 120)
    hunt_test(sim.join_scenarios $<TARGET_FILE:sim> --first @SEED@ --seeds 200 --scenario each)
    hunt_test(sim.join_founding $<TARGET_FILE:sim> --first @SEED@ --seeds 500 --scenario troubled_founding)
    hunt_test(sim.join_changes $<TARGET_FILE:sim> --first @SEED@ --seeds 300 --scenario troubled_changes)
    hunt_test(sim.accidents $<TARGET_FILE:sim> --first @SEED@ --seeds 400 --accident each)
    hunt_test(sim.operations $<TARGET_FILE:sim> --first @SEED@ --seeds 200 --operation each)
    hunt_test(sim.unattended $<TARGET_FILE:sim> --first @SEED@ --seeds 1 --unattended --seconds 14400)
endif()
if(QUORAL_PLANTED_BUGS)
    add_subdirectory(bugs)
endif()
