// Package logs rotates, streams and removes container logs, and reads termination messages from them. Package logfile
// implements the file format.
package logs
