package batch

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// terms are the parts of an operation's contract that a producer can read.
type terms struct {
	wire.Operation
	contract *operation.Contract
	hasCost  bool
	keyed    *operation.Contract // computes the business key; nil if there is none, or it reads a hidden field
	whole    *operation.Contract // see [terms.findContract]

	recordBytes int64 // the ledger's limit
}

// A cost has one amount for each unit of the operation, and is nil if it is unknown. A map for each
// row would double the memory.
type cost []int64

func fetchTerms(ctx context.Context, l *client.Client, r wire.PrepareRequest) (*terms, error) {
	list, err := l.Operations(ctx)
	if err != nil {
		return nil, err
	}
	t := &terms{}
	for _, o := range list.Items {
		isWanted := r.Version == 0 || r.Version == o.Version
		if o.Name == r.Operation && isWanted && isPreferred(o, t.Operation) {
			t.Operation = o
		}
	}
	if t.Name == "" {
		return nil, wire.FieldError(wire.UnknownOperation, "operation", "no such operation or version is registered")
	}
	t.contract, err = t.compile(t.Cost, nil)
	t.hasCost = err == nil
	if !t.hasCost { // the cost reads more than the payload
		t.contract, err = t.compile(nil, nil)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot check rows against the schema of %s: %w", t.Name, err)
	}
	if t.Unique != nil {
		t.keyed, _ = t.compile(nil, t.Unique) // the ledger still checks each row
	}
	return t, nil
}

// findContract returns the registered contract if dir has its file, because the ledger tells a producer
// neither the resource nor the conditions. It returns nil if those may depend on other effects.
func (t *terms) findContract(dir string) *operation.Contract {
	entries, _ := os.ReadDir(dir) // a producer need not have access
	for _, entry := range entries {
		source, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		if err != nil || !strings.Contains(string(source), string(t.Name)) {
			continue
		}
		if c, err := operation.Compile(entry.Name(), source); err == nil && c.Digest == t.Digest && len(c.ReferenceFields()) == 0 {
			return c
		}
	}
	return nil
}

func isPreferred(o, other wire.Operation) bool {
	if other.Name != "" && o.Retired != other.Retired {
		return other.Retired
	}
	return o.Version > other.Version
}

// compile wraps the schema, the cost and the key in a contract, so that the ledger's own code evaluates them.
func (t *terms) compile(costs map[events.Unit]string, unique *wire.Unique) (*operation.Contract, error) {
	document := map[string]any{"name": t.Name, "version": 1, "input": t.Input, "resource": "row",
		"exposes": t.Exposes, "adapter": map[string]string{"kind": "nats"}}
	if len(costs) > 0 {
		document["cost"] = costs
	}
	if unique != nil {
		document["unique"] = map[string]string{"key": unique.Key}
	}
	source, err := json.Marshal(document, jsontext.WithIndent(" "))
	if err != nil {
		return nil, err
	}
	return operation.Compile(string(t.Name), source)
}

// evaluate validates a payload and returns its maximum cost.
func (t *terms) evaluate(payload operation.Payload) (cost, error) {
	if err := t.contract.Validate(payload); err != nil || !t.hasCost {
		return nil, err
	}
	bound, err := t.contract.Bound(payload)
	return t.costOf(bound), err
}

func (t *terms) costOf(a events.Amounts) cost {
	c := make(cost, len(t.Units))
	for i, unit := range t.Units {
		c[i] = a[unit]
	}
	return c
}

func (t *terms) addTo(sum events.Amounts, c cost) {
	for i, n := range c {
		sum[t.Units[i]] = min(sum[t.Units[i]]+n, events.MaxAmount)
	}
}

func (t *terms) amounts(c cost) events.Amounts {
	a := events.Amounts{}
	t.addTo(a, c)
	return a
}

// unitOf returns the unit whose cost is exactly a field, or "".
func (t *terms) unitOf(field string) events.Unit {
	for _, unit := range t.Units {
		if text := t.Cost[unit]; text == "payload."+field || text == "int(payload."+field+")" {
			return unit
		}
	}
	return ""
}

func (t *terms) isCostField(field string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(t.Cost)), func(text string) bool { return strings.Contains(text, "payload."+field) })
}
