package main

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	"go.opentelemetry.io/otel/sdk/trace"

	"github.com/effectd/effectd/embedded"
)

// traces sends spans where the standard variables of OpenTelemetry say; nil if they name no
// place. The exporter and its parts read the rest of the variables by themselves.
func (e *env) traces(log *slog.Logger) (*trace.TracerProvider, error) {
	exporter := e.getenv("OTEL_TRACES_EXPORTER")
	endpoint := cmp.Or(e.getenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"), e.getenv("OTEL_EXPORTER_OTLP_ENDPOINT"))
	switch {
	case strings.EqualFold(e.getenv("OTEL_SDK_DISABLED"), "true"), exporter == "none", exporter == "" && endpoint == "":
		return nil, nil
	case exporter != "" && exporter != "otlp":
		return nil, fmt.Errorf("OTEL_TRACES_EXPORTER=%s: traces go out as otlp, or none", exporter)
	}
	if p := cmp.Or(e.getenv("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL"), e.getenv("OTEL_EXPORTER_OTLP_PROTOCOL")); p != "" && p != "http/protobuf" {
		return nil, fmt.Errorf("OTEL_EXPORTER_OTLP_PROTOCOL=%s: traces go out as http/protobuf, which collectors take on port 4318", p)
	}
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { log.Warn("traces are not sent", "error", err) }))
	out, err := otlptracehttp.New(e.ctx)
	if err != nil {
		return nil, fmt.Errorf("traces: %w", err)
	}
	// What the variables say of the program comes last, and stands.
	about, err := resource.New(e.ctx, resource.WithTelemetrySDK(), resource.WithAttributes(attribute.String("service.name", "effectd"),
		attribute.String("service.version", embedded.Version)), resource.WithFromEnv())
	if err != nil {
		return nil, fmt.Errorf("OTEL_RESOURCE_ATTRIBUTES: %w", err)
	}
	return trace.NewTracerProvider(trace.WithBatcher(out), trace.WithResource(about)), nil
}

// endTraces sends what is left, if its receiver takes it in time.
func endTraces(t *trace.TracerProvider, log *slog.Logger) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if err := t.Shutdown(ctx); err != nil {
		log.Warn("the last traces are not sent", "error", err)
	}
}
