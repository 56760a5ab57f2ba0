package effectdtest_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/effectd/effectd/embedded/effectdtest"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
)

func TestPayout(t *testing.T) {
	bank := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer bank.Close()
	ledger := effectdtest.Start(t, effectdtest.Options{
		Operations:   []string{"testdata/pay.yaml"},
		Replacements: map[string]string{"https://bank.example.org": bank.URL},
		Secrets:      map[string]string{"BANK_SECRET": "test-secret"},
	})
	result, err := ledger.Client.Do(t.Context(), client.Request{Task: "default", Run: "march", Step: "P-1",
		Operation: "pay", Payload: map[string]any{"to": "acme", "cents": 4200}})
	if err != nil {
		t.Fatal(err)
	}
	if got := result.Snapshot().Outcome; got != events.OutcomeSucceeded {
		t.Errorf("outcome = %q, want %q", got, events.OutcomeSucceeded)
	}
}
