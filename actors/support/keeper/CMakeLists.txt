quoral_library(keeper runtime data_dir migrate mvcc etcd_files)
