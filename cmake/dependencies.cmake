# Finds the libraries and tools that the build needs, and names each one that is missing, with its Debian package.
include(CheckCSourceCompiles)
include(CheckSymbolExists)

check_symbol_exists(__GLIBC__ features.h QUORAL_HAS_GLIBC)
if(NOT CMAKE_SYSTEM_NAME STREQUAL "Linux" OR NOT QUORAL_HAS_GLIBC)
    message(FATAL_ERROR "Building Quoral needs Linux with glibc 2.34 or later. With another C library, such as musl, "
                        "use the archive (docs/guides/production.md#install-from-the-archive).")
endif()

find_package(PkgConfig QUIET)

function(report_missing name package)
    set_property(GLOBAL APPEND_STRING PROPERTY missing_names "\n  ${name}")
    set_property(GLOBAL APPEND_STRING PROPERTY missing_packages " ${package}")
endfunction()

function(need_pkg var module package)
    if(PkgConfig_FOUND)
        # Asked anew each time: what CMake 3.25 has kept of flags with -isystem makes other command lines than the first
        # answer, so that the second configuration would compile everything again.
        unset(__pkg_config_checked_${var} CACHE)
        pkg_check_modules(${var} QUIET IMPORTED_TARGET GLOBAL ${module})
    endif()
    if(NOT ${var}_FOUND)
        report_missing(${module} ${package})
    endif()
endfunction()

if(NOT PkgConfig_FOUND)
    report_missing(pkg-config pkg-config)
endif()
need_pkg(CZMQ "libczmq>=4.2" libczmq-dev)
need_pkg(ZMQ "libzmq>=4.3.4" libzmq3-dev)
need_pkg(NGHTTP2 "libnghttp2>=1.43" libnghttp2-dev)
need_pkg(ZLIB "zlib>=1.2.11" zlib1g-dev)
need_pkg(LZ4 "liblz4>=1.9.2" liblz4-dev) # earlier versions have bugs in bounded compression and partial decoding
need_pkg(PROTOBUF_C "libprotobuf-c>=1.3.3" libprotobuf-c-dev)
need_pkg(LIBMD "libmd>=1.0" libmd-dev)
need_pkg(CRYPTO "libcrypto>=3.0" libssl-dev)
need_pkg(SSL "libssl>=3.0" libssl-dev)
need_pkg(CRYPT "libcrypt>=4.4" libcrypt-dev)
need_pkg(SODIUM "libsodium>=1.0.18" libsodium-dev)
need_pkg(YAML "yaml-0.1>=0.2" libyaml-dev)
need_pkg(JANSSON "jansson>=2.13" libjansson-dev)
need_pkg(LDNS "ldns>=1.7.1" libldns-dev)
if(QUORAL_TESTS)
    need_pkg(CMOCKA "cmocka>=1.1" libcmocka-dev)
endif()

find_package(Threads REQUIRED)
find_library(LEVELDB_LIBRARY leveldb)
find_path(LEVELDB_INCLUDE leveldb/c.h)
if(NOT LEVELDB_LIBRARY OR NOT LEVELDB_INCLUDE)
    report_missing(leveldb libleveldb-dev)
endif()
find_program(PROTOC_C protoc-c)
if(NOT PROTOC_C)
    report_missing(protoc-c protobuf-c-compiler)
endif()

get_property(missing_names GLOBAL PROPERTY missing_names)
get_property(missing_packages GLOBAL PROPERTY missing_packages)
if(missing_names)
    message(FATAL_ERROR "Install these tools and libraries, with their headers:${missing_names}\n"
                        "On Debian or Ubuntu:\n  apt-get install${missing_packages}")
endif()

# LevelDB has no pkg-config file in Debian.
add_library(leveldb_c INTERFACE)
target_link_libraries(leveldb_c INTERFACE ${LEVELDB_LIBRARY})
target_include_directories(leveldb_c SYSTEM INTERFACE ${LEVELDB_INCLUDE})

# Sets `result` to whether a program that uses these functions compiles and links. Only success is cached, so that the
# check is repeated after a library has been upgraded.
function(has_functions result headers libraries functions)
    list(TRANSFORM headers REPLACE "(.+)" "#include <\\1>\n")
    list(TRANSFORM functions REPLACE "(.+)" "(void (*)(void))\\1,")
    string(JOIN "" includes ${headers})
    string(JOIN "" addresses ${functions})
    string(MD5 key "${includes}${addresses}")
    set(CMAKE_REQUIRED_QUIET ON)
    set(CMAKE_REQUIRED_DEFINITIONS -D_GNU_SOURCE)
    set(CMAKE_REQUIRED_INCLUDES ${LEVELDB_INCLUDE})
    set(CMAKE_REQUIRED_LIBRARIES ${libraries})
    check_c_source_compiles(
        "${includes}void (*volatile used[])(void) = {${addresses}};\nint main(void) { return !used[0]; }" QUORAL_HAS_${key})
    set(${result} ${QUORAL_HAS_${key}} PARENT_SCOPE)
    if(NOT QUORAL_HAS_${key})
        unset(QUORAL_HAS_${key} CACHE)
    endif()
endfunction()

# need_functions(NAME ADVICE HEADERS ... LINK ... FUNCTIONS ...): adds a line to `lacking` if the library NAME does not
# have all of them.
function(need_functions name advice)
    cmake_parse_arguments(arg "" "" "HEADERS;LINK;FUNCTIONS" ${ARGN})
    has_functions(found "${arg_HEADERS}" "${arg_LINK}" "${arg_FUNCTIONS}")
    if(found)
        return()
    endif()
    set(absent "")
    foreach(function ${arg_FUNCTIONS})
        has_functions(found "${arg_HEADERS}" "${arg_LINK}" ${function})
        if(NOT found)
            list(APPEND absent "${function}()")
        endif()
    endforeach()
    list(JOIN absent ", " absent)
    set(lacking "${lacking}\n  ${name} lacks ${absent}. ${advice}" PARENT_SCOPE)
endfunction()

# A version number is not enough: distributions backport some functions and configure others out. These are the newest
# and the optional functions that we call in each library.
set(lacking "")
need_functions(glibc "Version 2.34 or later is required."
    HEADERS dlfcn.h fcntl.h link.h malloc.h pthread.h stdio.h string.h sys/random.h unistd.h LINK Threads::Threads
    FUNCTIONS closefrom dl_iterate_phdr dlsym explicit_bzero getrandom gettid malloc_trim mallopt
        renameat2 sigabbrev_np sigdescr_np strerrordesc_np
        sync_file_range)
need_functions(libnghttp2 "Install version 1.61 or later, or one with the fixes for CVE-2023-44487 and CVE-2024-28182."
    HEADERS nghttp2/nghttp2.h LINK PkgConfig::NGHTTP2
    FUNCTIONS nghttp2_option_set_stream_reset_rate_limit nghttp2_option_set_max_outbound_ack
        nghttp2_option_set_max_continuations)
need_functions(OpenSSL "Install OpenSSL 3.0 or later; LibreSSL and BoringSSL are not supported."
    HEADERS openssl/evp.h openssl/ssl.h LINK PkgConfig::SSL PkgConfig::CRYPTO
    FUNCTIONS BIO_s_secmem EVP_PKEY_Q_keygen EVP_PKEY_get_group_name OPENSSL_cipher_name SSL_get0_peer_certificate)
need_functions(libcrypt "Install libxcrypt 4.4 or later."
    HEADERS crypt.h LINK PkgConfig::CRYPT FUNCTIONS crypt_gensalt_rn crypt_r)
need_functions(libzmq "Install version 4.3.4 or later."
    HEADERS zmq.h LINK PkgConfig::ZMQ FUNCTIONS zmq_curve_public zmq_has zmq_msg_gets)
need_functions(LevelDB "Install version 1.23 or later, with its C API."
    HEADERS leveldb/c.h LINK ${LEVELDB_LIBRARY} FUNCTIONS leveldb_options_set_max_file_size)
if(lacking)
    message(FATAL_ERROR "Some libraries lack functions that Quoral needs:${lacking}")
endif()

find_program(CCACHE ccache)
if(CCACHE AND NOT CMAKE_C_COMPILER_LAUNCHER)
    set(CMAKE_C_COMPILER_LAUNCHER ${CCACHE})
endif()
