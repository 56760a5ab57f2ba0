package client

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"slices"
	"time"
)

// listZones returns UTC, the local zone, and a zone for each offset that is in use.
func listZones() []*time.Location {
	hours := []float64{-9.5, -3.5, -2.5, 3.5, 4.5, 5.5, 5.75, 6.5, 8.75, 9.5, 10.5, 12.75, 13.75}
	for h := -12.0; h <= 14; h++ {
		hours = append(hours, h)
	}
	zones := []*time.Location{time.UTC, time.Local}
	for _, h := range slices.Backward(hours) {
		zones = append(zones, time.FixedZone("", int(h*3600)))
	}
	return zones
}

// beginAcrossZones is [onceCall.begin], but repeats a mismatched call with its times in each other
// zone. A new attempt keeps the caller's zone, because business keys and policies may read it.
func (o *onceCall) beginAcrossZones(ctx context.Context) error {
	err := o.begin(ctx, beginHistory{})
	if !errors.Is(err, ErrMismatch) {
		return err
	}
	tried, hasTime := []string{string(o.request.Payload)}, false
	others, _ := json.GetOption(losslessOptions, json.WithMarshalers)
	for _, zone := range listZones() {
		payload, invalid := marshalPayload(o.payload, json.WithMarshalers(json.JoinMarshalers(others, json.MarshalFunc(func(t time.Time) ([]byte, error) {
			if !t.IsZero() {
				t, hasTime = t.In(zone), true
			}
			return t.MarshalJSON()
		}))))
		if !hasTime {
			return err
		}
		if invalid == nil && !slices.Contains(tried, string(payload)) {
			o.request.Payload, tried = payload, append(tried, string(payload))
			if err := o.begin(ctx, beginHistory{replies: len(tried) - 1}); !errors.Is(err, ErrMismatch) {
				return err
			}
		}
	}
	return fmt.Errorf("%w; equal instants can also differ if the first call's times had several offsets from UTC", err)
}
