# One library per folder. tests/tidy checks which folders each one may depend on.
foreach(name runtime election replicator wal_writer applier lease watch support gateway)
    add_subdirectory(${name})
endforeach()
