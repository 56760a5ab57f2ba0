package checkpoint_test

import (
	"crypto/rand"
	"fmt"
	"log"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/wire"
)

// A witness needs only the ledger's public key to detect that the log was rewritten.
func ExampleWitness() {
	const ledger = "01JZ8M6B7C8D9E0F1G2H3J4K5M"
	private, err := checkpoint.NewKey(rand.Reader, ledger)
	if err != nil {
		log.Fatal(err)
	}
	key, err := checkpoint.ParseKey(private)
	if err != nil {
		log.Fatal(err)
	}
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	// reply stands in for a ledger whose log has one entry with the given events.
	reply := func(request wire.ConsistencyRequest, bodies ...string) wire.Consistency {
		var tree checkpoint.Frontier
		for _, body := range bodies {
			tree.Add([]byte(body))
		}
		head, err := key.Sign(checkpoint.Head{LedgerID: ledger, Size: tree.Size(), Root: tree.Root(),
			Position: events.Position{Seq: 1, Index: len(bodies) - 1}, Entry: events.ZeroDigest, Time: events.InstantOf(now)})
		if err != nil {
			log.Fatal(err)
		}
		return wire.Consistency{Head: head, Size: request.Size}
	}

	public, err := checkpoint.ParseVerifier(key.Verifier.String())
	if err != nil {
		log.Fatal(err)
	}
	witness := checkpoint.NewWitness(public)
	for _, last := range []string{"paid 10", "paid 10", "paid 99"} {
		decision := witness.Check(reply(witness.Request(), "opened", last))
		fmt.Printf("%s: %s\n", last, decision.Verdict)
		if decision.Err == nil {
			witness = decision.Next
		}
	}
	// Output:
	// paid 10: first
	// paid 10: same
	// paid 99: contradicted
}
