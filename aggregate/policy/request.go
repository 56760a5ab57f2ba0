package policy

import (
	"encoding/json/v2"
	"github.com/cedar-policy/cedar-go/types"

	"github.com/effectd/effectd/events"
)

// JSON encodes the request for the log, as canonical JSON in Cedar's request format. The encoding
// includes the principal's parents, so that the decision can be reproduced.
func (r Request) JSON() events.Raw {
	costs := r.Context.MaxCost
	if costs == nil {
		costs = events.Amounts{}
	}
	return events.CanonicalOf(loggedRequest{
		Principal: loggedEntity{typePrincipal, string(events.ActorOf(r.Tenant, r.Principal))},
		Parents:   []loggedEntity{{typeRole, string(r.Role)}, {typeTenant, string(r.Tenant)}},
		Action:    loggedEntity{typeAction, r.Action},
		Resource:  loggedEntity{typeOperation, string(r.Operation)},
		Context: loggedContext{
			Target: r.Context.Target, Task: r.Context.Task, Version: r.Context.Version, MaxCost: costs, Subject: r.Context.Subject,
			// Log only the authentication fields that a policy can read.
			Auth:    events.Auth{Source: r.Context.Auth.Source, Strength: r.Context.Auth.Strength},
			Payload: toCedarObject(r.Context.Fields()), Supports: r.Context.Supports,
		},
	})
}

// WithoutPayload removes the payload fields from a logged request. It returns JSON null if the
// request cannot be parsed.
func WithoutPayload(logged events.Raw) events.Raw {
	var r loggedRequest
	if err := json.Unmarshal(logged, &r, json.RejectUnknownMembers(true)); err != nil {
		return events.Raw("null")
	}
	r.Context.Payload = map[string]any{}
	return events.CanonicalOf(r)
}

type loggedRequest struct {
	Principal loggedEntity   `json:"principal"`
	Parents   []loggedEntity `json:"parents"`
	Action    loggedEntity   `json:"action"`
	Resource  loggedEntity   `json:"resource"`
	Context   loggedContext  `json:"context"`
}

type loggedEntity struct {
	Type string `json:"type"`
	ID   string `json:"id"`
}

type loggedContext struct {
	Target   string             `json:"target"`
	Task     events.TaskID      `json:"task"`
	Version  int64              `json:"version"`
	MaxCost  events.Amounts     `json:"max_cost"`
	Auth     events.Auth        `json:"auth"`
	Subject  string             `json:"subject,omitzero"`
	Payload  map[string]any     `json:"payload"`
	Supports []events.Guarantee `json:"supports,omitzero"`
}

// toCedarJSON converts a JSON value to Cedar's JSON form. Keep it consistent with [toCedarValue].
func toCedarJSON(v any) (any, bool) {
	switch v := v.(type) {
	case bool, string, int64:
		return v, true
	case float64:
		value, ok := toCedarNumber(v)
		switch value := value.(type) {
		case types.Long:
			return int64(value), ok
		case types.String:
			return string(value), ok
		case types.Decimal:
			return map[string]any{"__extn": map[string]any{"fn": "decimal", "arg": formatDecimal(v)}}, ok
		}
		return nil, false
	case []any:
		out := make([]any, 0, len(v))
		for _, item := range v {
			if item, ok := toCedarJSON(item); ok {
				out = append(out, item)
			}
		}
		return out, true
	case map[string]any:
		return toCedarObject(v), true
	default:
		return nil, false
	}
}

func toCedarObject(m map[string]any) map[string]any {
	out := make(map[string]any, len(m))
	for name, v := range m {
		if v, ok := toCedarJSON(v); ok {
			out[name] = v
		}
	}
	return out
}
