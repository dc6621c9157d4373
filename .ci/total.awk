# Prints one total for the `go test -json` logs of `make test`. A test that ran with and without -race counts once.
# The caller sets status (the exit code of the run) and seconds.
match($0, /"Action":"(pass|fail|skip)","Package":"[^"]*","Test":".*","Elapsed"/) {
	action = substr($0, RSTART + 10, 4)
	test = substr($0, RSTART + 16, RLENGTH - 16)
	if (action == "fail" || !(test in result) || result[test] == "skip") result[test] = action
}

END {
	for (test in result) count[result[test]]++
	# A successful run contains a failure only if RERUN=1 repeated the test and it passed.
	failed = !status && count["fail"] ? "passed on a rerun" : "failed"
	printf "\nTOTAL: %d passed, %d %s, %d skipped in %dm%02ds%s\n", count["pass"], count["fail"], failed, count["skip"],
		seconds / 60, seconds % 60, status ? "; stopped at the error above" : ""
}
