quoral_library(directory api)
