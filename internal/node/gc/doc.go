// Package gc removes what dead pods and containers leave in the runtime and on
// disk, and images that nothing needs. [Victims] and [ImageChoice] choose, and are
// pure; [Collector] and [ImageCollector] list and remove.
package gc
