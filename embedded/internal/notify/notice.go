package notify

import (
	"mime"
	"net/http"
	"strings"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// Notice is one message. It says nothing of a payload or a resource (N3).
type Notice struct {
	On        string               `json:"on"`
	Title     string               `json:"title"`
	Text      string               `json:"text"`
	Link      string               `json:"link,omitzero"`
	EffectID  events.EffectID      `json:"effect_id,omitzero"`
	Operation events.OperationName `json:"operation,omitzero"`
	Count     int                  `json:"count,omitzero"` // of the effects in a summary
	EffectIDs []events.EffectID    `json:"effect_ids,omitempty"`
	At        events.Instant       `json:"at"`
}

// mostText bounds what people read, in bytes. ntfy makes a file of more than 4,096, and Slack two
// messages of more than 4,000 characters.
const mostText = 3000

// slackText has the three characters that are markup in Slack's texts as text: "<!channel>" would
// call everybody.
var slackText = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

// body is the message in a format, and its headers.
func (n *Notice) body(format string) ([]byte, http.Header) {
	switch format {
	case home.FormatNtfy:
		h := http.Header{"Title": {mime.QEncoding.Encode("utf-8", n.Title)}, "Tags": {n.On}}
		if n.Link != "" {
			h.Set("Click", n.Link)
		}
		return []byte(short(n.Text)), h
	case home.FormatSlack:
		text := "*" + slackText.Replace(n.Title) + "*\n" + slackText.Replace(short(n.Text))
		if n.Link != "" {
			text += "\n<" + slackText.Replace(n.Link) + "|Open the console>"
		}
		return events.CanonicalOf(struct {
			Text string `json:"text"`
		}{text}), http.Header{"Content-Type": {"application/json"}}
	}
	return events.CanonicalOf(struct {
		V int `json:"v"`
		*Notice
	}{1, n}), http.Header{"Content-Type": {"application/json"}}
}

// short cuts a text that is too long for people.
func short(text string) string {
	if len(text) <= mostText {
		return text
	}
	return strings.ToValidUTF8(text[:mostText], "") + "…"
}
