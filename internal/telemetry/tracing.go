package telemetry

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/metadata"
	"k8s.io/klog/v2"
)

// Timeouts of one export and of the final flush, so that an unreachable collector does not delay shutdown.
const (
	exportTimeout   = 5 * time.Second
	shutdownTimeout = 2 * time.Second
)

const million = 1_000_000

// Options configures a Tracer.
type Options struct {
	// Endpoint is the host:port of the collector. The connection is not encrypted.
	Endpoint string
	// PerMillion is the sampling rate.
	PerMillion int32
	// Node and Version describe the agent in each span's resource.
	Node, Version string
}

// Tracer creates spans. It is safe for concurrent use, and a nil Tracer does nothing.
type Tracer struct {
	provider *sdktrace.TracerProvider
	tracer   trace.Tracer
	connect  func(context.Context) error
}

// Connect starts the exporter without waiting for the collector. Call it before starting any span.
func (t *Tracer) Connect(ctx context.Context) error {
	if t == nil {
		return nil
	}
	return t.connect(ctx)
}

// New returns a tracer that sends to a collector once it is connected.
func New(o Options) *Tracer {
	exporter := otlptracegrpc.NewUnstarted(otlptracegrpc.WithEndpoint(o.Endpoint), otlptracegrpc.WithInsecure(),
		otlptracegrpc.WithTimeout(exportTimeout))
	t := newWithExporter(exporter, o)
	t.connect = exporter.Start
	return t
}

func newWithExporter(exporter sdktrace.SpanExporter, o Options) *Tracer {
	provider := sdktrace.NewTracerProvider(
		sdktrace.WithBatcher(&loggedExporter{SpanExporter: exporter, endpoint: o.Endpoint}),
		sdktrace.WithSampler(sdktrace.ParentBased(sdktrace.TraceIDRatioBased(float64(o.PerMillion)/million))),
		sdktrace.WithResource(resource.NewSchemaless(
			attribute.String("service.name", "nodelet"), attribute.String("service.version", o.Version), attribute.String("k8s.node.name", o.Node),
		)),
	)
	return &Tracer{provider: provider, tracer: provider.Tracer("nodelet.dev/nodelet")}
}

// Shutdown flushes the remaining spans and stops the tracer.
func (t *Tracer) Shutdown(ctx context.Context) error {
	if t == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, shutdownTimeout)
	defer cancel()
	return t.provider.Shutdown(ctx)
}

// Start starts a span, and returns its context and the function that ends it.
func (t *Tracer) Start(ctx context.Context, name string, attributes ...attribute.KeyValue) (spanCtx context.Context, end func(error)) {
	if t == nil {
		return ctx, func(error) {}
	}
	spanCtx, span := t.tracer.Start(ctx, name, trace.WithAttributes(attributes...))
	return spanCtx, endFunc(span)
}

// Call starts a span for a CRI call if ctx has a sampled parent, and propagates the trace context to the runtime.
func (t *Tracer) Call(ctx context.Context, method string) (spanCtx context.Context, end func(error)) {
	if t == nil || !trace.SpanContextFromContext(ctx).IsSampled() {
		return ctx, func(error) {}
	}
	service := "runtime.v1.RuntimeService"
	if method == "PullImage" || method == "ImageStatus" {
		service = "runtime.v1.ImageService"
	}
	spanCtx, span := t.tracer.Start(ctx, service+"/"+method, trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(
		attribute.String("rpc.system", "grpc"), attribute.String("rpc.service", service), attribute.String("rpc.method", method),
	))
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(spanCtx, carrier)
	var pairs []string
	for key, value := range carrier {
		pairs = append(pairs, key, value)
	}
	return metadata.AppendToOutgoingContext(spanCtx, pairs...), endFunc(span)
}

func endFunc(span trace.Span) func(error) {
	return func(err error) {
		if err != nil {
			span.SetStatus(codes.Error, err.Error())
		}
		span.End()
	}
}

// loggedExporter logs export errors, which OpenTelemetry would pass to a process-wide handler.
type loggedExporter struct {
	sdktrace.SpanExporter
	endpoint string
}

// ExportSpans implements sdktrace.SpanExporter.
func (e *loggedExporter) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	if err := e.SpanExporter.ExportSpans(ctx, spans); err != nil {
		klog.ErrorS(err, "Cannot send spans to the collector; they are lost", "endpoint", e.endpoint)
	}
	return nil
}
