package fakecri

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Register adds both CRI services to a gRPC server. Crash does not close the connections of that gRPC server.
func (s *Server) Register(server grpc.ServiceRegistrar) {
	server.RegisterService(s.instrument(runtimeapi.RuntimeService_ServiceDesc), s)
	server.RegisterService(s.instrument(runtimeapi.ImageService_ServiceDesc), s)
}

// instrument routes unary calls through serve. An interceptor cannot be added to an existing server.
func (s *Server) instrument(desc grpc.ServiceDesc) *grpc.ServiceDesc {
	desc.Methods = slices.Clone(desc.Methods)
	for i, method := range desc.Methods {
		desc.Methods[i].Handler = func(srv any, ctx context.Context, decode func(any) error, outer grpc.UnaryServerInterceptor) (any, error) {
			if outer == nil {
				return method.Handler(srv, ctx, decode, s.serve)
			}
			both := func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
				return outer(ctx, req, info, func(ctx context.Context, req any) (any, error) { return s.serve(ctx, req, info, handler) })
			}
			return method.Handler(srv, ctx, decode, both)
		}
	}
	return &desc
}
