// Package imagegc removes unused images by age and disk usage. [ImageChoice] selects them and [ImageCollector] removes them.
package imagegc
