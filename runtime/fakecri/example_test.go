package fakecri_test

import (
	"context"
	"fmt"

	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/runtime/fakecri"
)

// This example tests how a CRI client handles a lost reply: the call fails, but the sandbox exists.
func Example() {
	server := fakecri.New(fakecri.Options{})
	defer server.Close()
	conn, err := server.Dial() // for a client in another process, use server.Listen
	if err != nil {
		panic(err)
	}
	defer func() { _ = conn.Close() }()
	ctx, client := context.Background(), runtimeapi.NewRuntimeServiceClient(conn)

	server.Inject(fakecri.Fault{RPC: "RunPodSandbox", Mode: fakecri.FailAfter})
	_, err = client.RunPodSandbox(ctx, &runtimeapi.RunPodSandboxRequest{Config: &runtimeapi.PodSandboxConfig{
		Metadata: &runtimeapi.PodSandboxMetadata{Name: "web", Namespace: "default", Uid: "1"},
	}})
	fmt.Println("RunPodSandbox:", status.Code(err))

	list, err := client.ListPodSandbox(ctx, &runtimeapi.ListPodSandboxRequest{})
	if err != nil {
		panic(err)
	}
	for _, sandbox := range list.GetItems() {
		fmt.Println(sandbox.GetMetadata().GetName(), sandbox.GetState())
	}
	// Output:
	// RunPodSandbox: Unavailable
	// web SANDBOX_READY
}
