package node

import (
	"cmp"
	"context"
	"log/slog"
	"strings"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	"go.opentelemetry.io/otel/sdk/trace"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/embedded/site"
)

// newTracerProvider returns a tracer provider that is configured from the OpenTelemetry environment
// variables. It returns nil if the variables do not specify anywhere to export traces to.
//
// Unsupported values are logged and ignored, as the OpenTelemetry specification requires, because
// these variables are often shared by all programs on a machine.
func newTracerProvider(e *cli.Env, log *slog.Logger) *trace.TracerProvider {
	if strings.EqualFold(e.Getenv("OTEL_SDK_DISABLED"), "true") || !shouldExportOTLP(e, log) {
		return nil
	}
	for _, name := range []string{"OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL"} {
		protocol := strings.TrimSpace(e.Getenv(name))
		if protocol == "" {
			continue
		}
		if !strings.EqualFold(protocol, "http/protobuf") {
			log.Warn("ignoring an unsupported protocol; traces are sent as http/protobuf, which collectors accept on port 4318", "variable", name, "value", protocol)
		}
		break
	}
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { log.Warn("cannot export traces", "error", err) }))
	out, err := otlptracehttp.New(e.Ctx)
	if err != nil {
		log.Warn("cannot export traces", "error", err)
		return nil
	}
	// The environment variables are applied last, so they override the defaults. If there is an
	// error, res still contains the attributes that were valid.
	res, err := resource.New(e.Ctx, resource.WithTelemetrySDK(), resource.WithAttributes(attribute.String("service.name", "effectd"),
		attribute.String("service.version", site.Version)), resource.WithFromEnv())
	if err != nil {
		log.Warn("ignoring invalid attributes", "variable", "OTEL_RESOURCE_ATTRIBUTES", "error", err)
	}
	return trace.NewTracerProvider(trace.WithBatcher(out), trace.WithResource(res))
}

// shouldExportOTLP reports whether traces should be exported over OTLP. That is the case if
// `OTEL_TRACES_EXPORTER` includes "otlp", or if that variable does not list any supported value and
// an OTLP endpoint is set.
func shouldExportOTLP(e *cli.Env, log *slog.Logger) bool {
	var otlp, none bool
	for name := range strings.SplitSeq(e.Getenv("OTEL_TRACES_EXPORTER"), ",") {
		switch strings.ToLower(strings.TrimSpace(name)) {
		case "":
		case "otlp":
			otlp = true
		case "none":
			none = true
		default:
			log.Warn("ignoring an unsupported exporter; use otlp or none", "variable", "OTEL_TRACES_EXPORTER", "value", name)
		}
	}
	return otlp || !none && cmp.Or(e.Getenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"), e.Getenv("OTEL_EXPORTER_OTLP_ENDPOINT")) != ""
}

// flushTraces exports the remaining spans, and gives up after five seconds.
func flushTraces(t *trace.TracerProvider, log *slog.Logger) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if err := t.Shutdown(ctx); err != nil {
		log.Warn("cannot export the remaining traces", "error", err)
	}
}
