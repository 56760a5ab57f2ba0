package match

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/cmd/effectd/internal/table"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// A Node is the [Ledger] behind a client.
type Node struct{ *client.Client }

// Fields reads the payload from an effect's history, because a list does not contain it.
func (n Node) Fields(ctx context.Context, id events.EffectID) (map[string]jsontext.Value, error) {
	history, err := client.Call[wire.HistoryRequest, wire.History](ctx, n.Client, wire.EffectHistory, wire.HistoryRequest{EffectID: id})
	if err != nil || len(history.Items) == 0 {
		return nil, err
	}
	var prepared struct {
		Data struct {
			Payload map[string]jsontext.Value `json:"payload"`
			Exposed map[string]jsontext.Value `json:"exposed"`
		} `json:"data"`
	}
	switch err := json.Unmarshal(history.Items[0].Event, &prepared); {
	case err != nil:
		return nil, fmt.Errorf("the fields of effect %s: %w", id, err)
	case prepared.Data.Exposed != nil:
		return prepared.Data.Exposed, nil
	case history.Items[0].Redacted:
		return nil, fmt.Errorf("you may not read the fields of effect %s; use --as NAME with a user who may read the log, or another --by", id)
	}
	return prepared.Data.Payload, nil
}

// readFields makes the named fields the key of each entry.
func readFields(ctx context.Context, l Ledger, names []string, entries []*Entry) error {
	if len(names) == 0 {
		return nil
	}
	var g errgroup.Group
	const readers = 8
	for first := range readers {
		g.Go(func() error {
			for i := first; i < len(entries); i += readers {
				fields, err := l.Fields(ctx, entries[i].ID)
				if err != nil {
					return err
				}
				entries[i].setFields(names, fields)
			}
			return nil
		})
	}
	return g.Wait()
}

func (e *Entry) setFields(names []string, fields map[string]jsontext.Value) {
	parts := make([]string, len(names))
	for i, name := range names {
		switch value := fields[name]; value.Kind() {
		case '"':
			text, _ := jsontext.AppendUnquote(nil, value) // already parsed
			parts[i] = string(text)
		case '0', 't', 'f':
			parts[i] = string(value)
		}
		if normalize(parts[i]) == "" {
			e.lacksCurrentKey = true
			return
		}
	}
	e.Key, e.parts = table.JoinKey(parts), parts
}
