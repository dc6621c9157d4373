package main

import _ "time/tzdata" // a CronJob's timeZone must work on a host without the tzdata package
