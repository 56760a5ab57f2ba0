package notify

import (
	"mime"
	"net/http"
	"strings"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A Notice is a single notification. It never includes an effect's payload (invariant N3).
type Notice struct {
	On        string               `json:"on"`
	Title     string               `json:"title"`
	Text      string               `json:"text"`
	Link      string               `json:"link,omitzero"`
	EffectID  events.EffectID      `json:"effect_id,omitzero"`
	Operation events.OperationName `json:"operation,omitzero"`
	Cause     wire.AttentionCause  `json:"cause,omitzero"`
	Amount    string               `json:"amount,omitzero"`   // the maximum cost as people read it; only with details
	Resource  string               `json:"resource,omitzero"` // only with details
	Count     int                  `json:"count,omitzero"`    // number of effects in a summary
	EffectIDs []events.EffectID    `json:"effect_ids,omitempty"`
	At        events.Instant       `json:"at"`

	parts []*Notice // the notices that a summary combines
}

// maxTextBytes limits the size of a notice's text, because ntfy turns a message of more than 4,096
// bytes into an attachment, and Slack rejects a section of more than 3,000 characters.
const maxTextBytes = 2990

// encode encodes the notice in the given format and returns the HTTP body and headers.
func (n *Notice) encode(format string) ([]byte, http.Header) {
	switch format {
	case home.FormatNtfy:
		h := http.Header{"Title": {mime.QEncoding.Encode("utf-8", n.Title)}, "Tags": {n.On}}
		if n.Link != "" {
			h.Set("Click", n.Link)
		}
		return []byte(truncate(n.Text)), h
	case home.FormatSlack:
		return events.CanonicalOf(n.slackMessage()), http.Header{"Content-Type": {"application/json"}}
	}
	return events.CanonicalOf(struct {
		V int `json:"v"`
		*Notice
	}{1, n}), http.Header{"Content-Type": {"application/json"}}
}

// truncate shortens text to maxTextBytes.
func truncate(text string) string {
	if len(text) <= maxTextBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxTextBytes], "") + "…"
}
