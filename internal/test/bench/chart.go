package main

import (
	"fmt"
	"html"
	"math"
	"strings"
)

// bar is nodelet's median divided by that of a peer.
type bar struct {
	label string
	peer  string
	ratio float64
}

// chartBars returns the main metrics that were measured with both nodelet and its peer. What users wait for comes first.
func (r *results) chartBars(o options) []bar {
	var bars []bar
	against := func(subject, peer string) func(key, label string) {
		return func(key, label string) {
			if v := r.values[key]; len(v[subjectNodelet]) > 0 && len(v[subject]) > 0 && median(v[subject]) > 0 {
				bars = append(bars, bar{label, peer, median(v[subjectNodelet]) / median(v[subject])})
			}
		}
	}
	add, addApplication := against(subjectKubelet, "the kubelet"), against(subjectKubernetes, "Kubernetes")
	resident, _ := daemonMemoryMetrics()
	add(typicalMetric().key, "time to start a typical pod")
	addApplication(readyMetric().key, "time until an application is ready")
	addApplication(coldMetric().key, "the same, with slow pulls and init")
	addApplication(resident.key, fmt.Sprintf("resident memory with %d applications", deployedApplications))
	add("Start", "time to start a bare pod")
	add("Restart", "time to restart a container")
	add("Delete", "time to stop a pod: nodelet delete")
	add("Remove", "time to stop a pod: file removed")
	for _, m := range []struct {
		key, label string
		pods       int
	}{
		{"Burst%d", "time to start %d pods", o.burst},
		{"Remove%d", "time to stop %d pods", o.burst},
		{"Burst%dCPU", "CPU to start %d pods", o.burst},
		{"Remove%dCPU", "CPU to stop %d pods", o.burst},
		{"Cleanup%dCPU", "CPU to stop and clean up %d pods", o.burst},
		{"Idle%d", "idle CPU with %d pods", o.idlePods},
		{"Resident%d", "resident memory with %d pods", o.idlePods},
		{"Anonymous%d", "anonymous memory with %d pods", o.idlePods},
	} {
		add(fmt.Sprintf(m.key, m.pods), fmt.Sprintf(m.label, m.pods))
	}
	return bars
}

// chartSVG draws a horizontal bar chart. Its background is opaque, so that it is legible on a dark page.
func chartSVG(bars []bar) string {
	const width, left, plotWidth, top, rowHeight = 850, 270, 430, 48, 26
	limit := 1.0
	for _, b := range bars {
		limit = max(limit, math.Ceil(b.ratio))
	}
	scale, bottom := plotWidth/limit, top+rowHeight*len(bars)

	var svg strings.Builder
	text := func(x float64, y int, anchor, content string) {
		fmt.Fprintf(&svg, "<text x='%.0f' y='%d' text-anchor='%s'>%s</text>\n", x, y, anchor, html.EscapeString(content))
	}
	fmt.Fprintf(&svg, "<svg xmlns='http://www.w3.org/2000/svg' width='%d' height='%d' font-family='sans-serif' font-size='13'>\n",
		width, bottom+32)
	svg.WriteString("<rect width='100%' height='100%' fill='white'/>\n")
	text(width/2, 26, "middle",
		"nodelet relative to the kubelet, or to Kubernetes with its control plane (ratios of medians; shorter is better)")
	for i, b := range bars {
		y, color := top+rowHeight*i, "#2b6cb0"
		if math.Round(b.ratio*100) > 100 { // as printed
			color = "#dd6b20"
		}
		text(left-10, y+14, "end", b.label)
		fmt.Fprintf(&svg, "<rect x='%d' y='%d' width='%.0f' height='18' fill='%s'/>\n", left, y, b.ratio*scale, color)
		text(left+plotWidth+16, y+14, "start", fmt.Sprintf("%.2f of %s", b.ratio, b.peer))
	}
	fmt.Fprintf(&svg, "<path d='M%.0f %dV%d' stroke='black' stroke-dasharray='4'/>\n", left+scale, top-6, bottom)
	text(left+scale, bottom+16, "middle", "the kubelet or Kubernetes = 1")
	return svg.String() + "</svg>\n"
}
