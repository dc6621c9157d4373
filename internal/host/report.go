package host

// OnNewError returns a function that passes an error to report unless it equals the previous one. A nil error resets
// it. The function is not safe for concurrent use.
func OnNewError(report func(error)) func(error) {
	previous := ""
	return func(err error) {
		switch {
		case err == nil:
			previous = ""
		case err.Error() != previous:
			previous = err.Error()
			report(err)
		}
	}
}
