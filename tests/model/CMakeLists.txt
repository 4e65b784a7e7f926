# The consensus model, checked with Spin; README.md describes what it checks. It does not depend on how Quoral is built,
# so only the release preset has these tests.
if(NOT CMAKE_BUILD_TYPE STREQUAL "RelWithDebInfo" OR QUORAL_SANITIZE)
    return()
endif()
if(NOT QUORAL_PYTHON)
    skipped_test(model "/usr/bin/python3 is not installed" ci)
    return()
endif()

set(check ${QUORAL_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/check.py)
# The results change only when the model does, so CI runs just the smallest search of each model.
ci_test(model.fence ${check} fence/t3l1c0)
ci_test(model.conf ${check} conf/1-of-3)
ci_test(model.retry ${check} retry/t2w2f3)
hunt_test(model.rules ${check} fence conf retry rules reach)
hunt_test(model.large ${check} --full --seed @SEED@ --seconds 60)
# check.py exits with 77 if Spin is missing.
set_tests_properties(model.fence model.conf model.retry hunt.model.rules hunt.model.large
                     PROPERTIES SKIP_RETURN_CODE 77)
