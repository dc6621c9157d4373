// Package logs rotates, streams and keeps container logs. Package podlogs locates and removes them, package logfile implements the file
// format, and package kept stores the logs of removed containers.
package logs
