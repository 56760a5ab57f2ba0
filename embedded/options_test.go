package embedded

import (
	"log/slog"
	"reflect"
	"testing"

	"go.opentelemetry.io/otel/trace/noop"

	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/natsconn"
)

func TestEveryOptionReachesTheNode(t *testing.T) {
	all := reflect.ValueOf(Options{Data: "x", Config: "x", Watch: true, KeepRules: true, Anchor: "x", Listen: "x", NATSURL: "x",
		NKeyFile: "x", NATS: natsconn.Settings{CA: "x"}, Backup: "x", RootKeys: home.RootKeys{Current: "x"}, Console: "x",
		ConsoleAnyPort: true, Metrics: "x", API: "x", Logger: slog.Default(), Adapters: map[string]dispatcher.Adapter{},
		Progress: func(string, uint64, uint64) {}, NoFeed: true, NoMetrics: true, ShutdownBudget: 1, FailoverTimeout: 1,
		Traces: noop.NewTracerProvider(), Dev: func(string) {}, OnEntry: func(*events.Stored) {}, Notice: func(string) {}})
	if got, want := all.NumField(), reflect.TypeFor[site.Options]().NumField(); got != want {
		t.Errorf("Options has %d fields, want the %d of site.Options", got, want)
	}
	for field, value := range all.Fields() {
		if !field.IsExported() {
			continue
		}
		var o Options
		reflect.ValueOf(&o).Elem().FieldByName(field.Name).Set(value)
		if reflect.ValueOf(o.toSite()).FieldByName(field.Name).IsZero() {
			t.Errorf("%s is zero, want this test to set it and toSite to copy it", field.Name)
		}
	}
}
