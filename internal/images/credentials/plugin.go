package credentials

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"time"

	credentialprovider "k8s.io/kubelet/pkg/apis/credentialprovider/v1"

	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// Limits of one plugin invocation. The timeout is the kubelet's.
const (
	pluginTimeout    = time.Minute
	pluginGrace      = 2 * time.Second // for children that hold the output open
	maxResponseBytes = 1 << 20
	maxStderrBytes   = 2 << 10
)

// run executes the plugin, with the request on stdin and the response on stdout.
func (p *provider) run(ctx context.Context, repository string) (*credentialprovider.CredentialProviderResponse, error) {
	request, err := json.Marshal(&credentialprovider.CredentialProviderRequest{
		APIVersion: p.config.APIVersion, Kind: "CredentialProviderRequest", Image: repository,
	})
	if err != nil {
		return nil, fmt.Errorf("cannot run credential provider %s: %w", p.config.Name, err)
	}
	limited, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	cmd := exec.CommandContext(limited, p.path, p.config.Args...)
	cmd.WaitDelay = pluginGrace
	cmd.Env = os.Environ()
	for _, v := range p.config.Env {
		cmd.Env = append(cmd.Env, v.Name+"="+v.Value)
	}
	stdout, stderr := readlimit.Buffer{Limit: maxResponseBytes}, readlimit.Buffer{Limit: maxStderrBytes}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(request), &stdout, &stderr
	err = cmd.Run()
	switch {
	case ctx.Err() != nil:
		return nil, fmt.Errorf("cannot run credential provider %s: %w", p.config.Name, ctx.Err())
	case limited.Err() != nil:
		return nil, fmt.Errorf("cannot run credential provider %s for %s: it timed out after %s%s",
			p.config.Name, repository, p.timeout, errorSuffix(stderr.Bytes()))
	case err != nil:
		return nil, fmt.Errorf("cannot run credential provider %s for %s: %w%s", p.config.Name, repository, err, errorSuffix(stderr.Bytes()))
	case stdout.Truncated():
		return nil, fmt.Errorf("invalid response from credential provider %s: it is larger than %s",
			p.config.Name, printable.Bytes(maxResponseBytes))
	}
	return p.decode(stdout.Bytes())
}

func (p *provider) decode(text []byte) (*credentialprovider.CredentialProviderResponse, error) {
	var response credentialprovider.CredentialProviderResponse
	if err := json.Unmarshal(text, &response); err != nil {
		// The error could quote a secret.
		return nil, fmt.Errorf("invalid response from credential provider %s: it is not a CredentialProviderResponse in JSON", p.config.Name)
	}
	if response.APIVersion != p.config.APIVersion || response.Kind != "CredentialProviderResponse" {
		return nil, fmt.Errorf("invalid response from credential provider %s: it must be a CredentialProviderResponse "+
			"of %s, and it is a %q of %q",
			p.config.Name, p.config.APIVersion, response.Kind, response.APIVersion)
	}
	return &response, nil
}

// errorSuffix formats the plugin's standard error as a suffix for an error message.
func errorSuffix(stderr []byte) string {
	if text := bytes.TrimSpace(stderr); len(text) > 0 {
		return ": " + string(text)
	}
	return ""
}
