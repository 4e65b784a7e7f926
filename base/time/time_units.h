/* time_units: conversion factors. They are ints, so widen the other operand before you multiply. */
#pragma once

enum {
    NS_PER_US = 1000,
    NS_PER_MS = 1000000,
    NS_PER_S = 1000000000,
    US_PER_MS = 1000,
    US_PER_S = 1000000,
    MS_PER_S = 1000,
    MS_PER_HOUR = 3600000,
    S_PER_DAY = 86400
};
