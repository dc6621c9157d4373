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
		"Burst7":  {subjectNodelet: {10}, subjectKubelet: {2}},
	}
	bars := r.chartBars(options{burst: 7, idlePods: 9})
	require.Equal(t, []bar{{"time to start a pod", 0.5}, {"time to start 7 pods", 5}}, bars)

	var svg struct {
		Rects []struct {
			Width string `xml:"width,attr"`
		} `xml:"rect"`
	}
	require.NoError(t, xml.Unmarshal([]byte(chartSVG(bars)), &svg))
	require.Len(t, svg.Rects, 3, "the background and two bars")
	require.Equal(t, []string{"43", "430"}, []string{svg.Rects[1].Width, svg.Rects[2].Width})
}
