package embedded

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/feed"
	"github.com/effectd/effectd/projector/heads"
)

// Adopt has a stopped node trust the log that the owner of an external server restored
// there: it is another store than the one before. All that anchor and projection have
// seen must be in it, unchanged, and all that other nodes have published there, or
// nothing is changed. Each node of the ledger adopts it; the first one records that, and
// makes the streams again that were not restored with it.
func Adopt(ctx context.Context, opts Options) (r Recovered, err error) {
	return adopt(ctx, RecoverOptions{Options: opts, From: "restored stream"})
}

// AdoptWithLoss is [Adopt] for a log that lacks what was seen. Its owner confirms that before
// anything is written, and all that was open in it becomes unknown.
func AdoptWithLoss(ctx context.Context, opts Options) (r Recovered, err error) {
	return adopt(ctx, RecoverOptions{Options: opts, From: "restored stream", AcceptLoss: true})
}

// adopt makes a stopped node trust the log on an external server. If o.Entries is not nil, it first
// writes that copy to the server.
func adopt(ctx context.Context, o RecoverOptions) (r Recovered, err error) {
	n, err := openStopped(o.Options)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, n.dir.release(ctx)) }()
	f, _, err := n.refill(o.From, o.AcceptLoss)
	if err != nil {
		return r, err
	}
	if err = n.dial(ctx); err != nil {
		return r, err
	}
	js, err := jetstream.New(n.connections.ledger)
	if err != nil {
		return r, err
	}
	if !o.AcceptLoss {
		others, err := published(ctx, js)
		if err != nil {
			return r, err
		}
		f.seen = append(f.seen, others...)
	}
	if o.Entries != nil {
		last, err := f.checkCopy(ctx, o)
		if err == nil {
			err = f.upload(ctx, js, o, last)
		}
		if err != nil {
			return r, fmt.Errorf("recover from %s: %w", f.from, err)
		}
		defer func() {
			if err != nil {
				err = fmt.Errorf("%w: %w", ErrPartlyRestored, err)
			}
		}()
	}
	replicas := n.connections.replicas(n.dir.config)
	if f.log, err = eventlog.Attach(ctx, js, eventlog.Config{LedgerID: n.dir.home.LedgerID(), Replicas: replicas}); err != nil {
		return r, fmt.Errorf("recover: %w", err)
	}
	last, err := f.log.Last(ctx)
	for err == nil && f.last < last {
		err = f.more(ctx)
		n.dir.opts.Progress("recover", f.last, last)
	}
	if err == nil {
		err = f.judge()
	}
	if err != nil {
		return r, fmt.Errorf("recover from the %s: %w", f.from, err)
	}
	if err := f.forgetBeyond(ctx, js); err != nil {
		return r, fmt.Errorf("recover: %w", err)
	}
	if f.beside = o.Beside; f.beside != "" {
		if err := f.noteInterrupted(ctx, js); err != nil {
			return r, fmt.Errorf("recover: %w", err)
		}
	}
	if err := f.others(ctx, js, replicas); err != nil {
		return r, err
	}
	end, err := f.record(ctx)
	if err != nil {
		return r, err
	}
	if err := f.noteLoss(); err != nil {
		return r, err
	}
	if err := n.anchorAt(ctx, end); err != nil {
		return r, err
	}
	if o.Entries != nil {
		if err := n.dir.home.NoteElsewhere(); err != nil {
			return r, err
		}
	}
	return f.result(end), n.dir.home.LeaveStore(home.Moved{LedgerID: n.dir.home.LedgerID(), To: o.NATSURL, At: now().Wall, Seq: end.Seq, SHA256: end.SHA256})
}

// published is what the streams beside the log tell of it, where they are there: this
// node may have been away while others wrote, and sent.
func published(ctx context.Context, js jetstream.JetStream) (seen []witness, err error) {
	// A cluster that is electing its leader does not reply at all.
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	for name, newest := range map[string]func() (witness, error){
		wire.HeadStream: func() (witness, error) {
			note, err := heads.Newest(ctx, js)
			if err != nil {
				return witness{}, err
			}
			h, err := heads.Read(note)
			return witness{seq: h.Position.Seq, sha256: h.Entry}, err
		},
		wire.FeedStream: func() (witness, error) {
			at, entry, err := feed.Newest(ctx, js)
			return witness{seq: at.Seq, sha256: entry}, err
		},
	} {
		_, err := js.Stream(ctx, name)
		var w witness
		if err == nil {
			w, err = newest()
		}
		switch {
		case err == nil:
			w.who = "the stream " + name
			seen = append(seen, w)
		case !errors.Is(err, jetstream.ErrStreamNotFound) && !errors.Is(err, jetstream.ErrMsgNotFound):
			return nil, fmt.Errorf("recover: %s: %w", name, err)
		}
	}
	return seen, nil
}

// more looks at the next entries of a log in its place.
func (f *refill) more(ctx context.Context) error {
	entries, err := f.log.Read(ctx, f.last+1, 0)
	for _, s := range entries {
		if err := f.add(ctx, s); err != nil {
			return err
		}
	}
	if err == nil && len(entries) == 0 { // the stream counts it
		_, err = eventlog.Seen(ctx, f.log, f.last+1)
	}
	return err
}
