package node

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
)

// processWithVariables is a process that has only the given environment variables.
type processWithVariables struct {
	cli.OSProcess
	variables map[string]string
}

func (p processWithVariables) Getenv(name string) string { return p.variables[name] }

// Unsupported values of OpenTelemetry environment variables are logged and ignored.
func TestUnsupportedTraceSettingsAreIgnored(t *testing.T) {
	t.Parallel()
	const endpoint = "OTEL_EXPORTER_OTLP_ENDPOINT"
	collects := httptest.NewServer(http.NotFoundHandler())
	defer collects.Close()
	for _, c := range []struct {
		env     map[string]string
		exports bool
		warning string
	}{
		{map[string]string{"OTEL_TRACES_EXPORTER": "zipkin"}, false, "unsupported exporter"},
		{map[string]string{"OTEL_TRACES_EXPORTER": "OTLP", endpoint: collects.URL}, true, ""},
		{map[string]string{"OTEL_TRACES_EXPORTER": "None", endpoint: collects.URL}, false, ""},
		{map[string]string{"OTEL_TRACES_EXPORTER": "console, otlp", endpoint: collects.URL}, true, "unsupported exporter"},
		{map[string]string{"OTEL_EXPORTER_OTLP_PROTOCOL": "grpc", endpoint: collects.URL}, true, "http/protobuf"},
	} {
		var logged strings.Builder
		log := slog.New(slog.NewTextHandler(&logged, nil))
		e := &cli.Env{Ctx: t.Context(), Process: processWithVariables{variables: c.env}}
		provider := newTracerProvider(e, log)
		if provider != nil {
			flushTraces(provider, log)
		}
		if (provider != nil) != c.exports || (logged.Len() == 0) != (c.warning == "") || !strings.Contains(logged.String(), c.warning) {
			t.Errorf("%v: exports: %v, log: %s", c.env, provider != nil, &logged)
		}
	}
}
