package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

func formatEffectReply(id int, members string) string {
	return fmt.Sprintf(`{"effect_id":"E%d","position":"7.0",%s}`, id, members)
}

const (
	rateLimitedFields = `"state":"settled","outcome":"no_effect","advice":"retry","retryable":true`
	succeededFields   = `"state":"settled","outcome":"succeeded"`
)

func formatRefusalReply(code, effect string) string {
	return fmt.Sprintf(`{"error":{"code":%q,"message":"m","effect":%s}}`, code, effect)
}

// For each scripted sequence of replies, Do sends the expected requests with the expected delays
// between them (invariants C4 and C5).
func TestDoRetriesWithBackoff(t *testing.T) {
	for _, c := range []struct {
		name        string
		retry       bool
		maxAttempts int
		replies     []string
		verbs       string
		result      events.EffectID
		atLeast     time.Duration
	}{
		{name: "off by default", replies: []string{formatEffectReply(1, rateLimitedFields)}, verbs: "submit", result: "E1"},
		{name: "backs off until a success", retry: true, verbs: "submit submit submit", result: "E3", atLeast: 3 * firstRetryDelay,
			replies: []string{formatEffectReply(1, rateLimitedFields), formatEffectReply(2, rateLimitedFields), formatEffectReply(3, succeededFields)}},
		{name: "waits for retry_after_ms", retry: true, verbs: "submit submit", result: "E2", atLeast: 20 * time.Second,
			replies: []string{formatEffectReply(1, rateLimitedFields+`,"retry_after_ms":20000`), formatEffectReply(2, succeededFields)}},
		{name: "returns if retry_after_ms passes the deadline", retry: true, verbs: "submit", result: "E1",
			replies: []string{formatEffectReply(1, rateLimitedFields+`,"retry_after_ms":61000`)}},
		{name: "retries an expired attempt", retry: true, verbs: "submit submit", result: "E2",
			replies: []string{formatRefusalReply("expired", formatEffectReply(1, `"state":"refused","reason":"expired","advice":"retry","retryable":true`)), formatEffectReply(2, succeededFields)}},
		{name: "never retries an unknown outcome", retry: true, verbs: "submit", result: "E1", replies: []string{formatEffectReply(1, `"state":"unknown"`)}},
		{name: "never retries a refused request", retry: true, verbs: "submit", result: "E1",
			replies: []string{formatRefusalReply("binding_mismatch", formatEffectReply(1, rateLimitedFields))}},
		{name: "stops if no attempt is created", retry: true, verbs: "submit submit", result: "E1",
			replies: []string{formatEffectReply(1, rateLimitedFields), formatEffectReply(1, rateLimitedFields)}},
		{name: "stops at MaxAttempts", retry: true, maxAttempts: 1, verbs: "submit", result: "E1", replies: []string{formatEffectReply(1, rateLimitedFields)}},
		{name: "polls without creating an attempt", retry: true, verbs: "submit get submit", result: "E2", atLeast: firstRetryDelay,
			replies: []string{formatRefusalReply("wait_timeout", formatEffectReply(1, `"state":"dispatched"`)), formatEffectReply(1, rateLimitedFields), formatEffectReply(2, succeededFields)}},
	} {
		t.Run(c.name, func(t *testing.T) {
			tiertest.Bubble(t, func(t *testing.T) {
				var verbs []string
				client := newFakeClient(0, func(m *nats.Msg) []*nats.Msg {
					verb := m.Subject[strings.LastIndex(m.Subject, ".")+1:]
					verbs = append(verbs, verb)
					if len(verbs) > len(c.replies) {
						t.Fatalf("requests %v", verbs)
					}
					if verb == "submit" && strings.Contains(string(m.Data), `"retry":true`) != c.retry {
						t.Errorf("request %s", m.Data)
					}
					return newReplyMessages(c.replies[len(verbs)-1])
				})
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				request, start := testRequest("s"), time.Now()
				request.Retry, request.MaxAttempts = c.retry, c.maxAttempts
				r, err := client.Do(ctx, request)
				if err != nil || r.Snapshot().EffectID != c.result || !slices.Equal(verbs, strings.Fields(c.verbs)) {
					t.Errorf("%+v, %v after %v", r.Snapshot(), err, verbs)
				}
				if took := time.Since(start); took < c.atLeast || took > c.atLeast+2*time.Second {
					t.Errorf("took %v, want a little more than %v", took, c.atLeast)
				}
			})
		})
	}
}

// Once a step has been retried, Step never returns the first attempt's `no_effect` outcome as the
// result, even if the later attempt cannot be read (invariant C5).
func TestStepFollowsLatestAttempt(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		latest := newReplyMessages(formatEffectReply(2, succeededFields))
		client := newFakeClient(0, func(m *nats.Msg) []*nats.Msg {
			if strings.Contains(string(m.Data), `"effect_id":"E2"`) {
				return latest
			}
			return newReplyMessages(formatEffectReply(1, `"state":"settled","outcome":"no_effect","latest_attempt":"E2"`))
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if r, err := client.Step(ctx, "r", "s"); err != nil || r.Snapshot().Outcome != events.OutcomeSucceeded {
			t.Errorf("%v, %v", r, err)
		}
		latest = nil
		if r, err := client.Wait(ctx, "r", "s"); r != nil || !errors.Is(err, ErrUnreachable) {
			t.Errorf("%v, %v", r, err)
		}
	})
}
