// Package provision creates the durable consumers that a node manages, and notices their deletion.
//
// A server keeps no trace of a deleted consumer, so each node has a file that lists the consumers that it
// has provided. One that it provides again on the same stream gets a mark in its metadata, by which every
// node knows that the consumer has lost its position.
package provision

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/base/atomicfile"
)

// These are keys in a consumer's metadata.
const (
	// OwnerKey identifies the user who owns the consumer. A new user who reuses a name gets a new
	// consumer, instead of resuming where the previous user left off.
	OwnerKey     = "effectd-user"
	recreatedKey = "effectd-recreated"
)

// A Registry remembers the consumers that a node has provided. It is safe for concurrent use.
type Registry struct {
	file   string
	logger *slog.Logger

	mu        sync.Mutex
	streams   map[string]knownStream // by name
	isChanged bool                   // since the file was written
}

type knownStream struct {
	// Created tells a stream from its replacement, in which no earlier position has a meaning.
	Created time.Time         `json:"created"`
	Owners  map[string]string `json:"consumers"` // by the consumer's name
}

// Load reads the registry of a data directory. It affects only warnings, so a file that cannot be read
// counts as empty.
func Load(dir string, logger *slog.Logger) *Registry {
	r := &Registry{file: filepath.Join(dir, "consumers.json"), logger: logger}
	text, err := os.ReadFile(r.file)
	if err != nil || json.Unmarshal(text, &r.streams) != nil || r.streams == nil {
		r.streams = map[string]knownStream{}
	}
	return r
}

// Save writes the file if the registry has changed.
func (r *Registry) Save() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isChanged {
		return
	}
	r.isChanged = false
	text, err := json.Marshal(r.streams, json.Deterministic(true))
	if err == nil {
		err = atomicfile.Write(r.file, text, 0o600)
	}
	if err != nil {
		r.logger.Warn("cannot save the list of consumers, so one that is deleted while the node is stopped may not be reported", "error", err)
	}
}

// Provide creates or updates a durable consumer. It replaces one that has another owner.
func (r *Registry) Provide(ctx context.Context, s jetstream.Stream, c jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	stream, owner := s.CachedInfo(), c.Metadata[OwnerKey]
	var isRecreated bool
	switch existing, err := s.Consumer(ctx, c.Durable); {
	case errors.Is(err, jetstream.ErrConsumerNotFound):
		isRecreated = r.hasProvided(stream, c.Durable, owner)
	case err != nil:
		return nil, err
	case hasOtherOwner(existing.CachedInfo(), owner):
		if err := s.DeleteConsumer(ctx, c.Durable); err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
			return nil, err
		}
	default:
		isRecreated = isMarked(existing.CachedInfo())
	}
	if isRecreated {
		marked := map[string]string{recreatedKey: "true"}
		maps.Copy(marked, c.Metadata)
		c.Metadata = marked
	}
	consumer, err := s.CreateOrUpdateConsumer(ctx, c)
	if err == nil {
		r.remember(stream, c.Durable, owner)
	}
	return consumer, err
}

func hasOtherOwner(c *jetstream.ConsumerInfo, owner string) bool {
	own := c.Config.Metadata[OwnerKey]
	return own != "" && own != owner
}

func isMarked(c *jetstream.ConsumerInfo) bool { return c.Config.Metadata[recreatedKey] != "" }

func (r *Registry) hasProvided(stream *jetstream.StreamInfo, name, owner string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	known := r.streams[stream.Config.Name]
	earlier, isKnown := known.Owners[name]
	return isKnown && earlier == owner && known.Created.Equal(stream.Created)
}

func (r *Registry) remember(stream *jetstream.StreamInfo, name, owner string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	known := r.streams[stream.Config.Name]
	if known.Owners == nil || !known.Created.Equal(stream.Created) {
		known = knownStream{stream.Created, map[string]string{}}
		r.streams[stream.Config.Name] = known
	}
	if earlier, isKnown := known.Owners[name]; !isKnown || earlier != owner {
		known.Owners[name], r.isChanged = owner, true
	}
}

// Forget forgets the consumers of a stream that are no longer wanted.
func (r *Registry) Forget(stream string, isUnwanted func(name string) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	owners := r.streams[stream].Owners
	for name := range owners {
		if isUnwanted(name) {
			delete(owners, name)
			r.isChanged = true
		}
	}
}

// An Inspection is the state of a stream's provided consumers.
type Inspection struct {
	Missing   []string             // those that this node has provided, and the stream lacks
	Recreated map[string]time.Time // when any node replaced each consumer that had been deleted
}

// Inspect lists the consumers of a stream.
func (r *Registry) Inspect(ctx context.Context, js jetstream.JetStream, stream string) (Inspection, error) {
	r.mu.Lock()
	unseen := maps.Clone(r.streams[stream].Owners)
	r.mu.Unlock()
	s, err := js.Stream(ctx, stream)
	if err != nil {
		return Inspection{}, fmt.Errorf("stream %s: %w", stream, err)
	}
	found, list := Inspection{Recreated: map[string]time.Time{}}, s.ListConsumers(ctx)
	for c := range list.Info() {
		delete(unseen, c.Name)
		if isMarked(c) {
			found.Recreated[c.Name] = c.Created
		}
	}
	if err := list.Err(); err != nil {
		return Inspection{}, fmt.Errorf("list consumers on stream %s: %w", stream, err)
	}
	for name := range unseen {
		found.Missing = append(found.Missing, name)
	}
	return found, nil
}
