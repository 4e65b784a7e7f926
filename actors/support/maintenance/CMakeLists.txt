quoral_library(maintenance runtime mvcc net)
