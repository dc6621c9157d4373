// Package logs rotates, streams, keeps and removes container logs, and reads termination messages from them. Package logfile
// implements the file format, and package kept stores the logs of removed containers.
package logs
