package runtime

import (
	"context"
	"encoding/json"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod/values"
)

// maskSecrets masks a container's Secret values in the outcome of a call, and returns the call's masked error. A runtime quotes the
// expanded command and variables of a container that it cannot create or start, and repeats that text in the container's status.
func (c *connection) maskSecrets(ctx context.Context, request, reply any, err error) error {
	if r, is := reply.(*runtimeapi.ContainerStatusResponse); is && err == nil {
		if s := r.GetStatus(); s.GetMessage() != "" && s.GetAnnotations()[values.SecretVariablesAnnotation] != "" {
			s.Message, _ = c.maskSecretsOf(ctx, s.GetId(), s.GetMessage())
		}
	}
	code := status.Code(err)
	if slices.Contains([]codes.Code{codes.OK, codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.NotFound}, code) {
		return err // the error is not about the container's configuration
	}
	switch r := request.(type) {
	case *runtimeapi.CreateContainerRequest:
		var env []string
		for _, e := range r.GetConfig().GetEnvs() {
			env = append(env, e.GetKey()+"="+string(e.GetValue()))
		}
		return status.Error(code, values.MaskSecrets(messageOf(err), r.GetConfig().GetAnnotations()[values.SecretVariablesAnnotation], env))
	case *runtimeapi.StartContainerRequest:
		if masked, exists := c.maskSecretsOf(ctx, r.GetContainerId(), messageOf(err)); exists {
			return status.Error(code, masked)
		}
	}
	return err
}

// maskSecretsOf masks a container's Secret values in message. It reads the values from the runtime, which still has them
// after the Secret has changed or the agent has restarted.
func (c *connection) maskSecretsOf(ctx context.Context, id, message string) (masked string, exists bool) {
	request := &runtimeapi.ContainerStatusRequest{ContainerId: id, Verbose: true}
	response, err := runtimeapi.NewRuntimeServiceClient(c.runtime).ContainerStatus(ctx, request)
	if err != nil {
		return "the runtime's message may contain Secrets, and is omitted because they cannot be read: " + messageOf(err), !isNotFound(err)
	}
	var info struct {
		RuntimeSpec struct{ Process struct{ Env []string } }
	}
	_ = json.Unmarshal([]byte(response.GetInfo()["info"]), &info) // CRI does not require this format
	names := response.GetStatus().GetAnnotations()[values.SecretVariablesAnnotation]
	return values.MaskSecrets(message, names, info.RuntimeSpec.Process.Env), true
}
