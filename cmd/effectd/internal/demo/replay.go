package demo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/projector"
)

// A projectionSummary identifies the contents of a Pebble store.
type projectionSummary struct {
	position    events.Position
	effects     int
	state, rows events.Digest
}

// shownDigits is the length to which a digest is shortened for display.
const shownDigits = 16

func (p projectionSummary) row(name string) []string {
	return []string{"     " + name, "position " + p.position.String(), words.Count(p.effects, "effect", "effects"), "state digest " + string(p.state[:shownDigits])}
}

// replayLog compares the node's projection with one that is built from the stream alone.
func (s *demoState) replayLog() error {
	s.beginChapter("An operator stops the node, and replays the JetStream log into a new Pebble projection")
	if _, err := s.getTask(shopTask, events.Position{Seq: s.audited}); err != nil { // waits for the projection
		return err
	}
	if err := s.stopNode(); err != nil {
		return err
	}
	h, err := home.Open(s.data, "")
	if err != nil {
		return err
	}
	served, err := summarizeProjection(h.ProjectionDir(), func(*projector.Projection) error { return nil })
	if err != nil {
		return err
	}
	replayed, err := summarizeProjection(filepath.Join(filepath.Dir(s.data), "replayed"), func(p *projector.Projection) error {
		return s.applyLog(p, served.position.Seq)
	})
	if err != nil {
		return err
	}
	s.Output.Table([][]string{served.row("the node's"), replayed.row("replayed")})
	return checkAll(
		expect(s, "the replay covers every entry that the auditor checked", true, replayed.position.Seq >= s.audited),
		expect(s, "the new projection has the same state as the node's, and the same rows", served, replayed),
	)
}

func (s *demoState) stopNode() error {
	ctx, cancel := context.WithTimeout(s.ctx, stopTimeout)
	defer cancel()
	s.disconnect()
	node := s.node
	s.node = nil
	return node.Stop(ctx)
}

// applyLog applies the entries of the stopped node's stream, up to the given one.
func (s *demoState) applyLog(p *projector.Projection, last uint64) error {
	log, closeLog, err := offline.OpenLog(s.ctx, embedded.Options{Data: s.data, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	defer closeLog()
	return logsource.FromLog(log, closeLog).Each(s.ctx, 1, func(uint64, uint64) {}, func(entry events.Stored) error {
		if entry.Seq > last {
			return logsource.ErrStop
		}
		return p.Apply(s.ctx, entry)
	})
}

// summarizeProjection opens or creates a projection, and summarizes it after `fill`.
func summarizeProjection(dir string, fill func(*projector.Projection) error) (_ projectionSummary, err error) {
	p, err := projector.Open(dir, projector.Options{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return projectionSummary{}, fmt.Errorf("open the projection in %s: %w", dir, err)
	}
	defer func() { err = errors.Join(err, p.Close()) }()
	if err := errors.Join(fill(p), p.Sync()); err != nil {
		return projectionSummary{}, err
	}
	rows, err := p.Digest()
	state := p.State()
	return projectionSummary{state.Head().Last, state.EffectCount(), state.Digest(), rows}, errors.Join(err, state.Unread())
}
