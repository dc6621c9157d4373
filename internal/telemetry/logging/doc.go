// Package logging routes klog and log/slog to one of four formats: klog text, short terminal lines, JSON, or journal
// fields. Repeated lines are rate limited.
//
// Each format is a slog.Handler. JSON uses the standard library, because k8s.io/component-base/logs/json would add 2 MB
// for zap.
package logging
