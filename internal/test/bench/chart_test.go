package main

import (
	"encoding/xml"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestChart(t *testing.T) {
	r := newResults()
	r.values = map[string]map[string][]float64{
		"Start":   {subjectNodelet: {1, 2, 90}, subjectKubelet: {4}},
		"Restart": {subjectNodelet: {1}},
		"Idle9":   {subjectNodelet: {1}, subjectKubelet: {0}},
		"Typical": {subjectNodelet: {1}, subjectKubelet: {4}},
		// Neither the cluster with nodelet nor a kubelet alone is the peer of an application.
		"Application":         {subjectNodelet: {1}, subjectKubernetes: {5}, subjectClusterNode: {2}},
		"ApplicationCold":     {subjectNodelet: {1}, subjectKubelet: {2}},
		"ApplicationResident": {subjectNodelet: {1}, subjectKubernetes: {10}},
		"Burst7":              {subjectNodelet: {10}, subjectKubelet: {2}},
	}
	bars := r.chartBars(options{burst: 7, idlePods: 9})
	require.Equal(t, []bar{
		{"time to start a typical pod", "the kubelet", 0.25},
		{"time until an application is ready", "Kubernetes", 0.2},
		{"resident memory with 10 applications", "Kubernetes", 0.1},
		{"time to start a bare pod", "the kubelet", 0.5},
		{"time to start 7 pods", "the kubelet", 5},
	}, bars)

	var svg struct {
		Rects []struct {
			Width string `xml:"width,attr"`
		} `xml:"rect"`
		Texts []string `xml:"text"`
	}
	require.NoError(t, xml.Unmarshal([]byte(chartSVG(bars)), &svg))
	require.Len(t, svg.Rects, 6, "the background and five bars")
	require.Equal(t, []string{"43", "430"}, []string{svg.Rects[4].Width, svg.Rects[5].Width})
	require.Subset(t, svg.Texts, []string{"0.25 of the kubelet", "0.20 of Kubernetes"})
}
