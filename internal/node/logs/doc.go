// Package logs looks after the logs of pods: it rotates them while their containers run, sends
// them to those who ask, reads last words from them, and removes them with their pods. What a log
// file is, and how it is read, is the subject of package logfile.
package logs
