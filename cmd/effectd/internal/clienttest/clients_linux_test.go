//go:build system || soak

package clienttest

// A client describes how to run one agent offline and without a terminal. In its variables and
// settings, MODEL_URL stands for the address of the model.
type client struct {
	name                   string
	program                string // a pattern below node_modules
	dialect                func(toolCall) []object
	variables              string
	settingsFile, settings string
	serversFile            string // the file that `mcp add` writes; like settingsFile, relative to the home
	// These are arguments: before a server's command, for a conversation in which the client permits
	// the server's tools, and to make that continue the last one.
	add, chat, resume string
}

var clients = []client{{
	name:    "claude",
	program: "@anthropic-ai/claude-code-linux-*64/claude",
	dialect: anthropicEvents,
	variables: `ANTHROPIC_BASE_URL=MODEL_URL ANTHROPIC_API_KEY=none CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC=1 DISABLE_TELEMETRY=1
		DISABLE_AUTOUPDATER=1 DISABLE_ERROR_REPORTING=1 ENABLE_TOOL_SEARCH=false`,
	serversFile: ".claude.json",
	add:         "mcp add notes --",
	chat:        "--print --allowedTools=mcp__notes --permission-mode default",
	resume:      "--continue",
}, {
	name:         "codex",
	program:      "@openai/codex-linux-*64/vendor/*/*/codex",
	dialect:      openAIEvents,
	variables:    "MODEL_KEY=none",
	settingsFile: ".codex/config.toml",
	settings: `model = "scripted"
model_provider = "test"
check_for_update_on_startup = false
analytics.enabled = false
feedback.enabled = false
features.plugins = false

[model_providers.test] # a comment that must survive
name = "test"
base_url = "MODEL_URL/v1"
env_key = "MODEL_KEY"
wire_api = "responses"
`,
	serversFile: ".codex/config.toml",
	add:         "mcp add notes --",
	chat: `exec --skip-git-repo-check --config=mcp_servers.notes.required=true --config=mcp_servers.notes.startup_timeout_sec=120
		--config=mcp_servers.notes.default_tools_approval_mode="approve"`,
	resume: "resume --last",
}, {
	name:    "gemini",
	program: ".bin/gemini",
	dialect: geminiEvents,
	variables: `GOOGLE_GEMINI_BASE_URL=MODEL_URL GEMINI_API_KEY=none GEMINI_MODEL=gemini-2.5-flash GEMINI_CLI_TRUST_WORKSPACE=true
		GEMINI_CLI_NO_RELAUNCH=true`,
	settingsFile: ".gemini/settings.json",
	settings: `{"security": {"auth": {"selectedType": "gemini-api-key"}}, "privacy": {"usageStatisticsEnabled": false},
		"telemetry": {"enabled": false}, "general": {"enableAutoUpdate": false, "enableAutoUpdateNotification": false}}`,
	serversFile: "project/.gemini/settings.json",
	add:         "mcp add notes",
	chat:        "--approval-mode=yolo",
	resume:      "--resume=latest",
}, {
	name:    "opencode",
	program: "opencode-linux-*64/bin/opencode",
	dialect: anthropicEvents,
	variables: `OPENCODE_DISABLE_AUTOUPDATE=1 OPENCODE_DISABLE_MODELS_FETCH=1 OPENCODE_DISABLE_DEFAULT_PLUGINS=1
		OPENCODE_DISABLE_LSP_DOWNLOAD=1 OPENCODE_DISABLE_CLAUDE_CODE=1 npm_config_offline=true`,
	settingsFile: ".config/opencode/opencode.json",
	settings: `{"model": "test/scripted", "share": "disabled", "autoupdate": false, "provider": {"test":
		{"npm": "@ai-sdk/anthropic", "options": {"baseURL": "MODEL_URL/v1", "apiKey": "none"}, "models": {"scripted": {}}}}}`,
	serversFile: ".config/opencode/opencode.json",
	add:         "mcp add notes --",
	chat:        "run --pure",
	resume:      "--continue",
}}
