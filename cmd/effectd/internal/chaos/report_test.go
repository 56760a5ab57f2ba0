package chaos

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
)

// The signed report lists the contract's guarantees that the run did not test (invariant H5).
func TestReportListsUntestedGuarantees(t *testing.T) {
	seed, err := rehearsal.Key(rehearsal.Operator).Seed()
	if err != nil {
		t.Fatal(err)
	}
	for contract, want := range map[*operation.Contract][]string{
		rehearsal.Charge(1):      {"idempotency", "resubmit_same_key", "precondition", "query", "retries"},
		rehearsal.Contracts()[2]: {"idempotency", "query", "retries"},
	} {
		w := &harness{contract: contract, service: &payments.Service{}}
		signed, err := Sign(w.newReport(time.Unix(1, 0)), seed)
		if err != nil {
			t.Fatal(err)
		}
		report, err := signed.Open()
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, line := range report.NotTried {
			promise, _, _ := strings.Cut(line, ":")
			got = append(got, promise)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: not tried %q, want %q", contract.Name, got, want)
		}
	}
}

// If the gateway cannot forward a contract's requests, the contract is rejected before anything is
// sent.
func TestRejectsUnforwardableContract(t *testing.T) {
	for setting, refused := range map[string]bool{
		"auth: {kind: basic, user: ID, password: KEY}":                                                       false,
		"auth: {kind: aws_sigv4, service: s3, region: us-east-1, access_key_id: ID, secret_access_key: KEY}": true,

		"tls: {cert: ID, key: KEY}": true,
		"proxy: http://127.0.0.1:3128\n  auth: {kind: basic, user: ID, password: KEY}": true,
	} {
		text := strings.NewReplacer("adapter:\n", "secrets: [ID, KEY]\nadapter:\n  "+setting+"\n", "http://127.0.0.1:8099", "https://127.0.0.1:8099").Replace(rehearsal.Charge(1).Text)
		err := Options{Contract: text, File: "charge.yaml", Payload: events.Raw(`{"account":"a","amount":1}`)}.Validate()
		if errors.Is(err, errUntestable) != refused || !refused && err != nil {
			t.Errorf("%s: %v", setting, err)
		}
	}
}
