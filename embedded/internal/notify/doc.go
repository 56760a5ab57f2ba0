// Package notify sends notifications to people through a webhook, ntfy or Slack.
//
//	EFFECT_FEED ──durable consumer──▶ still needs attention? ─▶ POST ─▶ acknowledge
//	findings, polled every 5 s ─────▶ not notified recently? ─▶ POST ─▶ record in a file
//
// Invariants:
//
//	N1  Notifications are delivered at least once, even across restarts. A feed message is
//	    acknowledged, or a condition is marked as reported, only after the receiver has accepted
//	    the notification.
//	N2  The notification for an ongoing condition is repeated after a day, but no sooner.
//	N3  A notification never contains a payload, a resource name, a secret or anything that is
//	    sufficient to approve an effect.
//	N4  After a failed post, nothing is posted until the backoff or Retry-After delay has passed.
//	N5  A burst of effects produces a few individual messages, followed by summaries.
package notify
