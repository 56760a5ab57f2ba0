package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/anchor"
	"github.com/effectd/effectd/projector/heads"
)

// vouched is what verify holds against what the ledger signed.
type vouched struct {
	Passport string `placeholder:"FILE" type:"existingfile" help:"Check this receipt or passport instead of a log: it needs nothing but --key."`
	Head     string `placeholder:"FILE|latest" help:"Hold the log against this signed head too, such as the state of a witness, or against the last one that was published."`
	Key      string `placeholder:"KEY" help:"The ledger's public key, from its owner: effectd keys (default: that of the data directory)."`
}

// latest names the last head that the ledger published.
const latest = "latest"

// verifiers are the key of --key, or those that the ledger of the data directory has signed with.
func (p *vouched) verifiers(t *target) ([]checkpoint.Verifier, error) {
	if p.Key != "" {
		key, err := checkpoint.ParseVerifier(p.Key)
		if err != nil {
			return nil, &usage{"--key: " + err.Error(), "effectd keys --ledger, where the ledger is"}
		}
		return []checkpoint.Verifier{key}, nil
	}
	h, err := home.Open(t.Data, "")
	if err == nil && t.NATS == "" {
		if keys, err := h.HeadKeys(); err == nil {
			return keys, nil
		}
	}
	return nil, &usage{"--key is needed: the ledger's public key", "effectd keys --ledger, where the ledger is"}
}

// passport is the file that speaks for itself, if one is named: as such, or as what was
// exported.
func (c *verifyCmd) passport() string {
	if c.Passport != "" || c.Export == "" {
		return c.Passport
	}
	f, err := os.Open(c.Export)
	if err != nil {
		return "" // said when it is opened as an export
	}
	defer f.Close()
	begin := make([]byte, 512)
	n, _ := io.ReadFull(f, begin)
	if text := strings.Join(strings.Fields(string(events.WithoutMark(begin[:n]))), ""); strings.HasPrefix(text, passportBegins) {
		return c.Export
	}
	return ""
}

// passportBegins is how every passport begins, white space aside, and no entry.
const passportBegins = `{"events":[{"event":`

// checkPassport checks a file that speaks for itself.
func (p *vouched) checkPassport(e *env, t *target, file string) error {
	keys, err := p.verifiers(t)
	if err != nil {
		return err
	}
	text, err := readBounded(file, 64<<20)
	if err != nil {
		return err
	}
	passport, err := audit.ReadPassport(text)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	key := keys[len(keys)-1]
	for _, former := range keys {
		if former.Name() == passport.Proof.Key {
			key = former
		}
	}
	report := audit.Passport(passport, key)
	e.show(report, func(out *page) { passportReport(out, passport, &report) })
	if report.First != nil {
		return exitRefused
	}
	return nil
}

func passportReport(out *page, p *wire.Passport, r *audit.Report) {
	out.row("RULE", "CHECKED", "RESULT")
	for _, rule := range r.Rules {
		if rule.Checked > 0 {
			out.row(rule.Name, number(rule.Checked), ruleWords(rule))
		}
	}
	out.line("")
	if r.First != nil {
		out.line("First violation: " + findingWords(r.First))
		return
	}
	last := p.Proof.Events[len(p.Proof.Events)-1]
	if p.Proof.Complete {
		out.line(fmt.Sprintf("Effect %s: %s up to %s, as the ledger signed. Budgets and policy are for the whole log to show.", p.Proof.EffectID, count(r.Events, "event", "events"), last.Position))
		return
	}
	out.line(fmt.Sprintf("Effect %s was admitted at %s, as the ledger signed.", p.Proof.EffectID, last.Position))
}

// largestHead is more than any signed head has.
const largestHead = 64 << 10

// readBounded reads a text that others may have made: one that is too large, or has no
// end, is not taken into memory.
func readBounded(file string, most int64) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, most+1))
	if err == nil && int64(len(text)) > most {
		err = fmt.Errorf("%s: it has more than %d bytes", file, most)
	}
	if err == nil {
		if text, err = events.PlainText(text); err != nil {
			err = fmt.Errorf("%s: %w", file, err)
		}
	}
	return text, err
}

// head is the signed head that a log is held against; of size 0 if none is asked for.
func (p *vouched) head(e *env, t *target, flag, anchorDir string) (checkpoint.Head, error) {
	if p.Head == "" {
		return checkpoint.Head{}, nil
	}
	keys, err := p.verifiers(t)
	if err != nil {
		return checkpoint.Head{}, err
	}
	var signed wire.Consistency
	if p.Head == latest {
		signed, err = latestHead(e, t, anchorDir)
	} else {
		signed, err = keptHead(e.path(p.Head))
	}
	if err != nil {
		return checkpoint.Head{}, fmt.Errorf("%s: %w", flag, err)
	}
	keys = append(keys, keys[len(keys)-1].Follow(signed.Successors)...)
	h, err := checkpoint.OpenAny(keys, signed.Head)
	if err != nil {
		return h, fmt.Errorf("%s: %w", flag, err)
	}
	return h, nil
}

// latestHead is the last head that the node signed; if none answers, the last that was
// published, or that a node at rest remembers.
func latestHead(e *env, t *target, anchorDir string) (signed wire.Consistency, err error) {
	err = t.call(e, events.RoleAuditor, func(ctx context.Context, l *client.Client) (err error) {
		if signed, err = l.Consistency(ctx, wire.ConsistencyRequest{}); err == nil {
			return nil
		}
		js, err := jetstream.New(l.Conn())
		if err != nil {
			return err
		}
		signed.Head, err = heads.Newest(ctx, js)
		return err
	})
	if !errors.Is(err, errNotRunning) {
		return signed, err
	}
	h, err := home.Open(t.Data, "")
	if err == nil {
		signed.Head, err = anchor.LoadHead(vfs.Default, cmp.Or(anchorDir, h.AnchorDir()))
	}
	if err == nil && signed.Head == "" {
		err = errors.New("no head was signed here")
	}
	return signed, err
}
