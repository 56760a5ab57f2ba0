package notify

import (
	"regexp"
	"strings"
)

// A slackMessage is the body of a request to an incoming webhook. Slack displays the blocks. Its push
// notifications, and other services that accept this format, use Text.
type slackMessage struct {
	Text        string         `json:"text"`
	Blocks      []slackSection `json:"blocks"`
	UnfurlLinks bool           `json:"unfurl_links"`
	UnfurlMedia bool           `json:"unfurl_media"`
}

type slackSection struct {
	Type string    `json:"type"`
	Text slackText `json:"text"`
}

type slackText struct {
	Type  string `json:"type"`
	Text  string `json:"text"`
	Emoji *bool  `json:"emoji,omitzero"` // allowed only for plain text
}

// slackEscaper escapes Slack's three control characters. Unescaped, "<!channel>" would notify
// everyone.
var slackEscaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

// slackMarkup matches the markup for which Slack has no escape: emphasis, code, links, mentions and
// emoji.
var slackMarkup = regexp.MustCompile("[*~`]|(^|[^A-Za-z0-9])[_@]|://|www\\.|:[a-z0-9_+-]+:")

// slackMessage returns the notice for Slack. Only the notice's text can come from users (invariant
// N8).
func (n *Notice) slackMessage() slackMessage {
	title := "*" + slackEscaper.Replace(n.Title) + "*"
	body := truncate(slackEscaper.Replace(n.Text))
	fallback := body
	if slackMarkup.MatchString(body) {
		fallback = "```" + strings.ReplaceAll(body, "`", "'") + "```"
	}
	m := slackMessage{Text: title + "\n" + fallback,
		Blocks: []slackSection{{"section", slackText{"mrkdwn", title, nil}}, {"section", slackText{"plain_text", body, new(false)}}}}
	if n.Link != "" {
		link := "<" + slackEscaper.Replace(n.Link) + "|Open the console>"
		m.Text += "\n" + link
		m.Blocks = append(m.Blocks, slackSection{"section", slackText{"mrkdwn", link, nil}})
	}
	return m
}
