package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/go-json-experiment/json"
)

// beginAcrossZones is [onceCall.begin], but repeats a mismatched call with its times in UTC and in the
// local zone. A new key keeps the caller's zone, because business keys and policies may read it.
func (o *onceCall) beginAcrossZones(ctx context.Context) error {
	err := o.begin(ctx)
	if !errors.Is(err, ErrMismatch) {
		return err
	}
	tried, hasTime := []string{string(o.request.Payload)}, false
	others, _ := json.GetOption(losslessOptions, json.WithMarshalers)
	for _, zone := range []*time.Location{time.UTC, time.Local} {
		payload, invalid := marshalPayload(o.payload, json.WithMarshalers(json.JoinMarshalers(others, json.MarshalFunc(func(t time.Time) ([]byte, error) {
			if !t.IsZero() {
				t, hasTime = t.In(zone), true
			}
			return t.MarshalJSON()
		}))))
		if invalid == nil && hasTime && !slices.Contains(tried, string(payload)) {
			o.request.Payload, tried = payload, append(tried, string(payload))
			if err := o.begin(ctx); !errors.Is(err, ErrMismatch) {
				return err
			}
		}
	}
	if hasTime {
		return fmt.Errorf("%w; a time also differs if the first call had it in a zone other than this call's, UTC or the local one", err)
	}
	return err
}
