package hint
