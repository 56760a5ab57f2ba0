package home

import (
	"fmt"
	"strings"
)

// ServiceSettings returns the contents of an effectd.yaml file that selects the `service` profile
// and allows the log to use half of the free disk space. If `free` is 0, the default log size is
// used.
func ServiceSettings(free int64) string {
	limits := "limits:\n  profile: service\n"
	if size := min(free/2, 1*tib) / gib; size > 1 {
		limits += fmt.Sprintf("  log_bytes: %dGiB   # half of the disk space that was free when the ledger was created\n", size)
	}
	head, rest, _ := strings.Cut(ConfigTemplate, "# limits:\n")
	return head + limits + "# All available limits, with the defaults of the local profile:\n" + rest
}

// ConfigTemplate is the effectd.yaml file that `effectd init` writes. It lists every key with its
// default value, commented out.
const ConfigTemplate = `# effectd configuration. Every key is optional; the commented-out values are the defaults.
# Changes to limits and permit_ttl take effect when you run effectd policy apply.
# All other changes require a restart.
# The format version of this file. If it is newer than effectd supports, unknown keys are ignored.
# format: 1
# With effectd serve --watch, the files are applied whenever you raise this number.
# revision: 0
# This node's name in the log; effectd appends a unique ID to it. Default: the host name.
# node: node
# A name for this directory's location. Set it only if the original directory's machine ID or path
# changes, and never to start a copy. At a new location, the node writes nothing until you confirm it.
# place:                           # default: the machine ID and the path
# Ledger limits, which are recorded in the log.
# limits:
#   profile: local                 # or service, which is limited only by log size and disk space
#   effect_records: 10000          # number of retained effects
#   live_bytes: 64MiB              # total size of their encoded records
#   record_bytes: 64KiB            # size of one record, including its envelope
#   log_bytes: 1GiB                # size of the whole log
#   prepared_per_principal: 1000   # waiting effects per principal
#   requests_in_flight: 1024       # concurrent requests per principal
# The maximum lifetime of a permit. Without it, each operation's expires decides.
# permit_ttl:                      # default: unlimited
# How long shutdown waits for in-flight sends to finish.
# shutdown_budget: 10m
# How often the whole log is read and checked in the background.
# scrub_every: 24h
# A signed log head is published after every checkpoint_events events, and also at the
# checkpoint_every interval if the log has grown.
# checkpoint_events: 10000
# checkpoint_every: 10s
# A continuous backup of the log, protected payloads and queued requests. Use s3://BUCKET/PREFIX,
# or a directory on another disk, preferably on another machine.
# backup:                          # default: none
# backup_every: 1m
# Old entries are moved from the log's stream to this directory or s3:// URL. Every node must be
# able to read it. After you set it, stop all nodes and run effectd archive enable.
# archive:
#   dir:                           # default: no archive
#   keep:                          # how long entries stay in the stream; default: 30d
# New effects are refused when free disk space falls below this.
# disk_reserve: 256MiB
# Space for results that are waiting to be written to the log.
# spool_bytes: 64MiB
# Size and age limits for the streams other than the log.
# feed_bytes: 1GiB
# feed_age:                        # default: no age limit
# denial_bytes: 64MiB
# request_bytes: 256MiB
# payload_bytes:                   # protected payloads; default: a quarter of log_bytes, at least 1GiB
# The number of requests that one producer can queue. Lowering it does not affect an existing queue.
# queued_per_principal:
# How long a protected payload is kept after its effect has ended.
# payload_keep: 720h
# Whether an external server erases each expired payload at once, for which it writes up to 8 MiB.
# payload_overwrite: false
# How long responses from services are kept, and how much space they can use. You can read them
# with the "effectd response" command.
# response_keep: 168h
# response_bytes: 256MiB
# The public URL of the web console, if it is behind a proxy or has its own host name. Links use this
# URL, and passkeys work only there.
# console:
#   url:                           # such as https://ledger.example.org; default: the listen address
#   oidc:                          # single sign-on through an OpenID provider
#     issuer:                      # such as https://accounts.google.com
#     client_id:
#     client_secret:               # the name of a secret, or the value itself
#     required: false              # whether to turn off the other ways to sign in
#     trust_email: false           # whether to accept an address without email_verified
# How the console and reports display each unit. You do not need to list the cents of a currency
# with two decimal places, such as usd_cents. Any other unlisted unit is displayed as it is stored.
# units:                           # such as {yen: {currency: JPY, exponent: 0}}
# The public URL of the HTTP API. If you set it without configuring tls, effectd assumes that a
# proxy terminates TLS for the node.
# api:
#   url:                           # such as https://ledger.example.org; default: the listen address
# Notifications through a webhook, ntfy or Slack. They never include payloads. To have several
# receivers, make notify a list.
# notify:
#   url:                           # default: no notifications
#   format: json                   # or ntfy, slack
#   on: [approval, unknown, refused, distrust, budget, pause, contradicted, unsent, dropped, attention]
#   min_age:                       # how long an effect waits before you are notified; default: no delay
#   details: false                 # whether messages show the amount and the resource
# TLS for client connections. Paths are PEM files relative to this directory, reloaded on SIGHUP.
# tls:
#   cert:                          # the embedded server's certificate chain
#   key:
#   ca:                            # roots for NATS contexts and external servers; default: the system roots
#   allow_plaintext: false         # whether listening beyond loopback without TLS is intended
# Set this to s2 to compress new log blocks to about a fifth of their size once they are full.
# Startup after a crash then takes about five times as long.
# compression: none
# The minimum number of log replicas on an external NATS server.
# replicas: 3
# How long a standby waits for an unresponsive leader before taking over. Raise it if your machines
# can stall for several seconds, but note that requests then wait longer during a failover. Use the
# same value on every node.
# failover_timeout: 2s
`
