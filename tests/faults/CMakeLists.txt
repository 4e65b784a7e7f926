# Each system call of the store fails in turn: store_faults.c. CI tries a fixed sample of the calls, and each
# round of ./dev hunt another, larger one.
if(QUORAL_SANITIZE MATCHES "thread")
    return() # ThreadSanitizer calls the C library functions that this program replaces, before main()
endif()
add_library(store_faults_objects OBJECT store_faults.c calls.c)
target_link_libraries(store_faults_objects PRIVATE test_support)
add_executable(store_faults $<TARGET_OBJECTS:store_faults_objects>)
target_link_libraries(store_faults PRIVATE test_support)
set(every 25)
set(hunt_every 5)
if(QUORAL_SANITIZE) # several times slower
    set(every 150)
    set(hunt_every 60)
endif()
hunt_test(faults $<TARGET_FILE:store_faults> --every ${hunt_every} --seed @SEED@)
ci_test(faults.store store_faults --every ${every})
# LevelDB on its own would mistake a failed access() for a missing store.
ci_test(faults.current store_faults --part start --call access)
# If a flush fails to write its MANIFEST record during a merge, LevelDB appends more records after the incomplete one.
ci_test(faults.manifest store_faults --part merge --call write --file MANIFEST --slow)
# A start replaces a large MANIFEST through this file.
ci_test(faults.condense store_faults --part condense --file 000000.dbtmp)
ci_test(faults.condensed store_faults --part condense --call write --file MANIFEST) # the replacement must be synced
if(QUORAL_PLANTED_BUGS)
    add_subdirectory(bugs)
endif()
