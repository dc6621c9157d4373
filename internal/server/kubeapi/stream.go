package kubeapi

import (
	"net/http"
	"path"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/server"
)

// stream serves a pod's log, exec, attach and portforward by translating the request for the kubelet's routes.
func (h *handler) stream(w *response, q request) error {
	o, err := h.get(q)
	p, isPod := o.(*corev1.Pod)
	if !isPod {
		return err
	}
	query := q.URL.Query()
	route, container := q.subresource, query.Get("container")
	setFlag := func(name string, value bool) { query.Set(name, strconv.FormatBool(value)) }
	switch route {
	case "portforward":
		route, container = "portForward", ""
		query["port"] = strings.FieldsFunc(strings.Join(query["ports"], ","), func(r rune) bool { return r == ',' })
	case "log":
		route = "containerLogs"
		for _, name := range []string{"follow", "previous", "timestamps"} {
			setFlag(name, q.flag(name))
		}
	default:
		setFlag(corev1.ExecStdinParam, q.flag("stdin"))
		setFlag(corev1.ExecStdoutParam, q.flag("stdout"))
		setFlag(corev1.ExecStderrParam, q.flag("stderr") && !q.flag("tty"))
		setFlag(corev1.ExecTTYParam, q.flag("tty"))
	}
	if q.subresource != "portforward" {
		if container, err = containerOf(p, container); err != nil {
			return err
		}
	}
	ctx, stop := h.whileAuthorized(q)
	defer stop()
	r := q.Clone(server.WithUser(ctx, q.user.Name))
	r.URL.Path, r.URL.RawPath, r.URL.RawQuery = path.Join("/", route, p.Namespace, p.Name, container), "", query.Encode()
	out := &errorCapturingWriter{response: w}
	h.kubelet.ServeHTTP(out, r)
	if out.code != 0 {
		return newStatusError(out.code, "%s", strings.TrimSpace(out.message.String()))
	}
	return nil
}

// containerOf validates the name of a container. It may be empty if the pod has only one.
func containerOf(p *corev1.Pod, name string) (string, error) {
	var names []string
	for i := range p.Spec.Containers {
		names = append(names, p.Spec.Containers[i].Name)
	}
	switch {
	case name == "" && len(names) == 1:
		return names[0], nil
	case name == "":
		return "", newStatusError(http.StatusBadRequest, "a container name must be specified for pod %s, choose one of: %v", p.Name, names)
	case pod.KindOf(&p.Spec, name) == pod.KindUnknown:
		return "", newStatusError(http.StatusBadRequest, "container %s is not valid for pod %s", name, p.Name)
	}
	return name, nil
}

// errorCapturingWriter captures a plain-text error, because clients display only the message of a Status.
type errorCapturingWriter struct {
	*response
	code    int
	message strings.Builder
}

// WriteHeader implements http.ResponseWriter.
func (w *errorCapturingWriter) WriteHeader(code int) {
	if code < http.StatusBadRequest {
		w.response.WriteHeader(code)
		return
	}
	w.code = code
}

// Write implements http.ResponseWriter.
func (w *errorCapturingWriter) Write(b []byte) (int, error) {
	if w.code != 0 {
		return w.message.Write(b)
	}
	return w.response.Write(b)
}
