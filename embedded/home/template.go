package home

import (
	"fmt"
	"strings"
)

// ServiceSettings is the effectd.yaml of a ledger that is bounded by its log and the disk. The
// log may have half of what is free; zero leaves it at its default.
func ServiceSettings(free int64) string {
	limits := "limits:\n  profile: service\n"
	if size := min(free/2, 1*tib) / gib; size > 1 {
		limits += fmt.Sprintf("  log_bytes: %dGiB   # half of what was free on the disk\n", size)
	}
	head, rest, _ := strings.Cut(ConfigTemplate, "# limits:\n")
	return head + limits + "# The limits that can be set, with those of the profile local:\n" + rest
}

// ConfigTemplate is the effectd.yaml that init writes: every key, commented out,
// with its default.
const ConfigTemplate = `# Configuration of effectd. Every key is optional; commented out are the defaults.
# What you change in limits and permit_ttl holds from effectd policy apply on; all else, and a larger
# log_bytes, from the next start on.

# The format of this file. An earlier version of effectd leaves out what it does not know of a later one.
# format: 1

# What this node is called in the log, before an id of its own; default: the host's name.
# node: node

# Where this directory is, in a word of your own, for containers, whose machine and path may
# change. A directory that finds itself at another place asks before it writes.
# place:                           # default: its machine and path

# The bounds of the ledger (recorded in the log when a writer takes over).
# limits:
#   profile: local                 # service has no bound but those of the log and the disk
#   effect_records: 10000          # effects that are kept
#   live_bytes: 64MiB              # of their encoded records
#   record_bytes: 64KiB            # of one record with its envelope
#   log_bytes: 1GiB                # of the whole log
#   prepared_per_principal: 1000   # effects of one principal that wait
#   requests_in_flight: 1024       # of one principal

# How long a permit lasts from its issue, at most.
# permit_ttl: 5m

# How long running sends may take when the node stops.
# shutdown_budget: 30s

# How often the whole log is read and checked in the background.
# scrub_every: 24h

# A signed head of the log is published after so many events, and after so long if
# there is anything new.
# checkpoint_events: 10000
# checkpoint_every: 10s

# A copy of the log, of protected payloads and of waiting requests is kept up to date here. Name a
# directory on another disk, best of another machine.
# backup:                          # default: none
# backup_every: 1m

# Below this much free disk no new effect is taken.
# disk_reserve: 256MiB

# Results that wait until the ledger can take them.
# spool_bytes: 64MiB

# The other streams.
# feed_bytes: 1GiB
# feed_age:                        # default: as long as there is room
# denial_bytes: 64MiB
# request_bytes: 256MiB
# payload_bytes: 1GiB              # protected payloads; full, new protected effects are refused

# How long a protected payload stays after its effect has ended.
# payload_keep: 720h

# How long the responses of services are kept for effectd response, and how much space they may use.
# response_keep: 168h
# response_bytes: 256MiB

# Where people open the web console, if a proxy or a name of its own leads there. Links begin with it,
# and passkeys sign there alone.
# console:
#   url:                           # such as https://ledger.example.org; default: where the node listens

# Tell people, by a webhook, ntfy or Slack, what waits for them. No message has a payload.
# notify:
#   url:                           # default: nobody is told
#   format: json                   # or ntfy, slack
#   on: [approval, unknown, refused, distrust, budget]
#   min_age:                       # of what waits; default: at once

# TLS for users. PEM files, relative to this directory; read again on SIGHUP.
# tls:
#   cert:                          # of the embedded server, with its chain
#   key:
#   ca:                            # what the node trusts of an external server (default: the system's)

# Full blocks of the log can be compressed from now on, with s2, to a fifth of their size.
# A start after a crash then takes some five times as long.
# compression: none

# Copies of the log that an external server must keep.
# replicas: 3

# With several nodes, how long the leader may be silent before a standby takes over. Raise it on
# machines that stall for seconds. Requests then wait longer during a failover. Use the same value on
# every node.
# failover_timeout: 2s
`
