package inspect

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The OBJECT column includes the kind.
func TestPrintEvents(t *testing.T) {
	var out bytes.Buffer
	now := metav1.Now()
	require.NoError(t, printEvents(&out, []corev1.Event{
		{InvolvedObject: corev1.ObjectReference{Kind: "Pod", Namespace: "shop", Name: "web", FieldPath: "spec.containers{app}"}, Type: "Normal", Reason: "Started", Message: "m", LastTimestamp: now},
		{InvolvedObject: corev1.ObjectReference{Kind: "ConfigMap", Namespace: "shop", Name: "web"}, Type: "Warning", Reason: "FailedValidation", Message: "m", LastTimestamp: now},
		{InvolvedObject: corev1.ObjectReference{Kind: "Node", Name: "edge"}, Type: "Normal", Reason: "Starting", Message: "m", LastTimestamp: now},
	}, true, false, now.Time))
	var rows []string
	for line := range strings.Lines(out.String()) {
		rows = append(rows, strings.Join(strings.Fields(line), " "))
	}
	require.Equal(t, []string{
		"NAMESPACE LAST SEEN TYPE REASON OBJECT MESSAGE", "shop 0s Normal Started pod/web{app} m",
		"shop 0s Warning FailedValidation configmap/web m", "0s Normal Starting node/edge m",
	}, rows)
}

func TestEventStaysOnOneRow(t *testing.T) {
	var out bytes.Buffer
	event := corev1.Event{InvolvedObject: corev1.ObjectReference{Namespace: "a\nb", Name: "c\nd"}, Message: "e\nf\tg"}
	require.NoError(t, printEvents(&out, []corev1.Event{event}, false, true, metav1.Now().Time))
	require.Equal(t, 1, strings.Count(out.String(), "\n"))
	require.Contains(t, out.String(), `e\nf\tg`)
}
