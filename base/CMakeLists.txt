quoral_library(base
    SUBFOLDERS containers encoding memory text threads time)
