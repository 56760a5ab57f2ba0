package repair

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/wire"
)

// savedStream holds the requests while the queue is replaced.
const savedStream = wire.RequestStream + "_SAVED"

// Only nodes may publish to these subjects, and every server configuration lets them.
const (
	closedSubject = wire.NodePrefix + "queue.repair.closed"
	savedPrefix   = wire.NodePrefix + "queue.saved."
	refillPrefix  = wire.NodePrefix + "queue.refill."
)

// Keys of the streams' metadata.
const (
	phaseKey    = "effectd.repair"           // the queue's phase, if it is being repaired
	requeuedKey = "effectd.requeued_through" // the sequence number of the last request that a repair put back
	manifestKey = "effectd.manifest"         // in the saved stream
)

const (
	phaseWatched = "watched"
	phaseClosed  = "closed"
	phaseRefill  = "refill"
)

const (
	// overheadBytes is an upper bound of the space that a copied request needs besides its body and its
	// trace context.
	overheadBytes = 1024
	// sequenceGap separates the sequence numbers of two queues. The last number of a stopped stream is
	// not known exactly, because a lagging replica may report it.
	sequenceGap = 1_000_000_000
)

// A manifest describes the queue that the saved stream is a copy of.
type manifest struct {
	Created  time.Time `json:"created"`
	Content  content   `json:"content"`
	FirstSeq uint64    `json:"first_seq"` // of the new queue
	Config   []byte    `json:"config"`    // in JetStream's encoding
}

func (m manifest) lastSeq() uint64 { return m.FirstSeq + m.Content.Count - 1 }

// subject differs between two copies, so a deposed leader cannot write to a later one.
func (m manifest) subject() string {
	return fmt.Sprintf("%s%d-%d-%d", savedPrefix, m.Created.UnixNano(), m.Content.Count, m.Content.Last)
}

func (m manifest) neededBytes() int64 {
	return m.Content.Bytes + int64(m.Content.Count+1)*overheadBytes
}

// isSuccessor reports whether a queue was created from this manifest.
func (m manifest) isSuccessor(queue *jetstream.StreamInfo) bool {
	return queue.Config.FirstSeq == m.FirstSeq
}

// A savedCopy is the state of the saved stream.
type savedCopy struct {
	manifest
	stored uint64
}

func (m manifest) savedConfig(queue jetstream.StreamConfig) (jetstream.StreamConfig, error) {
	text, err := json.Marshal(m)
	return jetstream.StreamConfig{Name: savedStream, Description: "Queued requests, while effectd replaces their stream. Do not delete.",
		Subjects: []string{m.subject()}, Storage: jetstream.FileStorage, Replicas: queue.Replicas, Placement: queue.Placement,
		Discard: jetstream.DiscardNew, MaxBytes: m.neededBytes(), DenyDelete: true, DenyPurge: true,
		Metadata: map[string]string{manifestKey: string(text)}}, err
}

// refillConfig returns the configuration of the new queue, given that of the old one.
func (m manifest) refillConfig(old jetstream.StreamConfig) jetstream.StreamConfig {
	c := withPhase(old, phaseRefill)
	c.Metadata[requeuedKey] = strconv.FormatUint(m.lastSeq(), 10)
	c.FirstSeq, c.AllowDirect, c.Subjects = m.FirstSeq, false, []string{refillPrefix + "*.*"}
	// The transform must stay, because a restarted server applies it again when it replays its Raft log.
	c.SubjectTransform = &jetstream.SubjectTransformConfig{Source: refillPrefix + "*.*", Destination: wire.RequestPrefix + "{{wildcard(1)}}.{{wildcard(2)}}"}
	c.MaxBytes = max(c.MaxBytes, m.neededBytes())
	if c.MaxMsgSize > 0 {
		c.MaxMsgSize += overheadBytes
	}
	return c
}

// openConfig returns the configuration with which a queue leaves the repair.
func openConfig(c jetstream.StreamConfig) jetstream.StreamConfig {
	if c.Metadata[phaseKey] == phaseRefill && c.MaxMsgSize > 0 {
		c.MaxMsgSize -= overheadBytes
	}
	c.Subjects, c.AllowDirect, c.Metadata = []string{wire.RequestPrefix + "*.*"}, false, maps.Clone(c.Metadata)
	delete(c.Metadata, phaseKey)
	return c
}

func withPhase(c jetstream.StreamConfig, phase string) jetstream.StreamConfig {
	metadata := map[string]string{}
	maps.Copy(metadata, c.Metadata)
	metadata[phaseKey] = phase
	c.Metadata = metadata
	return c
}

func phaseOf(queue *jetstream.StreamInfo) string { return queue.Config.Metadata[phaseKey] }

func isLeaderless(s *jetstream.StreamInfo) bool {
	return s.Config.Replicas > 1 && s.Cluster != nil && s.Cluster.Leader == ""
}

// lookUp returns the state of a stream, or nil if the stream does not exist.
func lookUp(ctx context.Context, js jetstream.JetStream, name string) (*jetstream.StreamInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	s, err := js.Stream(ctx, name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("look up %s: %w", name, err)
	}
	return s.CachedInfo(), nil
}

// lookUpCopy returns the state of the saved stream, or nil if there is none.
func lookUpCopy(ctx context.Context, js jetstream.JetStream) (*savedCopy, error) {
	info, err := lookUp(ctx, js, savedStream)
	if info == nil {
		return nil, err
	}
	if isLeaderless(info) {
		return nil, fmt.Errorf("the stream %s has no leader; check that the NATS servers are running", savedStream)
	}
	c := &savedCopy{stored: info.State.Msgs}
	if err := json.Unmarshal([]byte(info.Config.Metadata[manifestKey]), &c.manifest); err != nil {
		return nil, fmt.Errorf("read the metadata of %s: %w", savedStream, err)
	}
	return c, nil
}
