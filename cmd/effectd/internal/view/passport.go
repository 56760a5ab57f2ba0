package view

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// FetchPassport fetches an effect's events and their inclusion proof.
func FetchPassport(ctx context.Context, l *client.Client, r wire.InclusionRequest) (*wire.Passport, error) {
	// Allow time for the ledger to sign a head that covers the effect's events.
	r.TimeoutMS = cli.TerminalWaitTimeout.Milliseconds()
	proof, err := l.Inclusion(ctx, r)
	if err != nil {
		return nil, err
	}
	p := &wire.Passport{V: events.Format, Proof: proof}
	pages, err := connect.History(ctx, l, r.EffectID)
	if err != nil {
		return nil, err
	}
	for _, page := range pages {
		for _, item := range page.Items {
			if slices.ContainsFunc(proof.Events, func(i wire.Included) bool { return i.Position == item.Position }) {
				if item.Redacted {
					return nil, clierr.Hint(errors.New("cannot build a passport: this user is not allowed to read payloads, and "+
						"events with redacted payloads cannot be verified"), "export the effect as an operator or as the effect's "+
						"producer; if you just need proof that the effect was admitted, use effectd receipt")
				}
				p.Events = append(p.Events, item)
			}
		}
	}
	return p, nil
}

// WritePassport writes a passport to the file that --out names.
func WritePassport(file string, p *wire.Passport) error {
	if err := os.WriteFile(file, append(events.CanonicalOf(p), '\n'), 0o600); err != nil {
		return fmt.Errorf("--out: %w", err)
	}
	return nil
}
