import os

# The frameworks must not export traces, whatever the environment of the test specifies.
os.environ["OPENAI_AGENTS_DISABLE_TRACING"] = "true"
for prefix in ("LANGSMITH", "LANGCHAIN"):
    os.environ[f"{prefix}_TRACING"] = os.environ[f"{prefix}_TRACING_V2"] = "false"
