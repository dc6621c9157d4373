package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"time"
)

// The subjects of a measurement.
const (
	subjectRawCRI     = "direct" // the CRI calls that every agent must make
	subjectNodelet    = "nodelet"
	subjectKubelet    = "kubelet"
	subjectCrun       = "nodelet-crun"
	subjectTuned      = "nodelet-tuned" // with the changes of nodelet setup --tune
	subjectPodman     = "podman"
	subjectPodmanCrun = "podman-crun"
	// The clusters of the stage application: a control plane with the kubelet, and with nodelet in its place.
	subjectKubernetes  = "kubernetes"
	subjectClusterNode = "kubernetes-nodelet"
	// The node sizes of a scaling measurement.
	subjectBaseSize = "usual"
	subjectTenfold  = "tenfold"
	// The subjects of the stage alternatives.
	subjectDeployments = "nodelet-deployments" // tuned, with a Deployment and a Service for each server
	subjectCompose     = "compose"
	subjectSwarm       = "swarm"
)

// metric describes a measured quantity. Its unit is in benchstat's format.
type metric struct {
	key   string // benchmark name for benchstat
	title string
	unit  string
}

// Units.
const (
	unitTime     = "ns/op"
	unitBytes    = "B"
	unitCPU      = "core-%"
	unitRate     = "steps/s"
	unitRequests = "requests"
	// unitFlushes is omitted from the table, because the title names it.
	unitFlushes = "flushes/op"
)

// results holds the samples of all metrics, in order of first appearance.
type results struct {
	order  []metric
	values map[string]map[string][]float64 // by key and subject
}

func newResults() *results { return &results{values: map[string]map[string][]float64{}} }

func (r *results) add(m metric, subject string, value float64) {
	if r.values[m.key] == nil {
		r.values[m.key] = map[string][]float64{}
		r.order = append(r.order, m)
	}
	r.values[m.key][subject] = append(r.values[m.key][subject], value)
}

func (r *results) addDuration(m metric, subject string, d time.Duration) {
	r.add(m, subject, float64(d))
}

// writeComparison writes nodelet's results beside those of the raw CRI calls and the kubelet.
func (r *results) writeComparison(w io.Writer) {
	fmt.Fprintln(w, "| measure | direct | nodelet | kubelet | nodelet / direct | nodelet / kubelet |\n|---|---|---|---|---|---|")
	for _, m := range r.order {
		if slices.Contains(applicationMetrics(), m) {
			continue // they have their own table
		}
		v := r.values[m.key]
		if direct, ours, kubelet := v[subjectRawCRI], v[subjectNodelet], v[subjectKubelet]; len(ours) > 0 {
			fmt.Fprintf(w, "| %s | %s | %s | %s | %s | %s |\n",
				m.title, m.text(direct), m.text(ours), m.text(kubelet), ratio(ours, direct), ratio(ours, kubelet))
		}
	}
}

// writePair writes the results of two subjects side by side, if they have a measure in common.
func (r *results) writePair(w io.Writer, a, b string) {
	header := fmt.Sprintf("\n| measure | %[1]s | %[2]s | %[1]s / %[2]s |\n|---|---|---|---|\n", a, b)
	for _, m := range r.order {
		if v := r.values[m.key]; len(v[a]) > 0 && len(v[b]) > 0 {
			fmt.Fprintf(w, "%s| %s | %s | %s | %s |\n", header, m.title, m.text(v[a]), m.text(v[b]), ratio(v[a], v[b]))
			header = ""
		}
	}
}

// writeStack writes the results of the stage stack, in which tuned nodelet has a sample of every measure.
func (r *results) writeStack(w io.Writer) {
	header := "\n| measure | nodelet | tuned | kubelet | podman | tuned / nodelet |\n|---|---|---|---|---|---|\n"
	for _, m := range r.order {
		if v := r.values[m.key]; len(v[subjectTuned]) > 0 {
			fmt.Fprintf(w, "%s| %s | %s | %s | %s | %s | %s |\n", header, m.title, m.text(v[subjectNodelet]), m.text(v[subjectTuned]),
				m.text(v[subjectKubelet]), m.text(v[subjectPodman]), ratio(v[subjectTuned], v[subjectNodelet]))
			header = ""
		}
	}
}

// writeAlternatives writes the results of the stage alternatives.
func (r *results) writeAlternatives(w io.Writer) {
	header := "\n| measure | nodelet, tuned | Compose | Swarm |\n|---|---|---|---|\n"
	for _, m := range r.order {
		if v := r.values[m.key]; len(v[subjectDeployments]) > 0 {
			fmt.Fprintf(w, "%s| %s | %s | %s | %s |\n",
				header, m.title, m.text(v[subjectDeployments]), m.text(v[subjectCompose]), m.text(v[subjectSwarm]))
			header = ""
		}
	}
}

// writeScaling writes the costs that are measured at two sizes of a node.
func (r *results) writeScaling(w io.Writer) {
	fmt.Fprintln(w, "\n| CPU time of the agent for | base size | tenfold | ratio | ratio of the means |\n|---|---|---|---|---|")
	for _, m := range r.order {
		if baseSize, tenfold := r.values[m.key][subjectBaseSize], r.values[m.key][subjectTenfold]; len(baseSize) > 0 {
			fmt.Fprintf(w, "| %s | %s | %s | %s | %.3g |\n",
				m.title, m.text(baseSize), m.text(tenfold), ratio(tenfold, baseSize), mean(tenfold)/mean(baseSize))
		}
	}
}

// writeSamples writes every sample as benchstat reads it.
func (r *results) writeSamples(w io.Writer) {
	fmt.Fprintln(w)
	for _, m := range r.order {
		for _, subject := range slices.Sorted(maps.Keys(r.values[m.key])) {
			for _, v := range r.values[m.key][subject] {
				fmt.Fprintf(w, "Benchmark%s/%s 1 %.6g %s\n", m.key, subject, v, m.unit)
			}
		}
	}
}

func mean(samples []float64) (out float64) {
	for _, v := range samples {
		out += v / float64(len(samples))
	}
	return out
}

func median(samples []float64) float64 {
	sorted := slices.Sorted(slices.Values(samples))
	return sorted[len(sorted)/2]
}

// text returns the median and the range of the samples.
func (m metric) text(samples []float64) string {
	if len(samples) == 0 {
		return ""
	}
	v := median(samples)
	scale, unit := 1.0, m.unit
	switch {
	case m.unit == unitTime && v < 1e6:
		scale, unit = 1e3, "µs"
	case m.unit == unitTime && v < 1e9:
		scale, unit = 1e6, "ms"
	case m.unit == unitTime:
		scale, unit = 1e9, "s"
	case m.unit == unitBytes && v < 1<<20:
		scale, unit = 1<<10, "kB"
	case m.unit == unitBytes:
		scale, unit = 1<<20, "MB"
	case m.unit == unitFlushes:
		return fmt.Sprintf("%.0f", v)
	case m.unit == unitCPU:
		unit = "%"
	}
	digits := 0
	for limit := 10.0; m.unit != unitRequests && v/scale < limit && digits < 2; limit /= 10 {
		digits++
	}
	text := fmt.Sprintf("%.*f %s", digits, v/scale, unit)
	if len(samples) > 1 {
		text += fmt.Sprintf(" (%.*f-%.*f)", digits, slices.Min(samples)/scale, digits, slices.Max(samples)/scale)
	}
	return text
}

func ratio(a, b []float64) string {
	if len(a) == 0 || len(b) == 0 || median(b) == 0 {
		return ""
	}
	return fmt.Sprintf("%.3g", median(a)/median(b))
}
