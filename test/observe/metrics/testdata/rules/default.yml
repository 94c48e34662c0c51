# Without rules, every attribute gets its default name.
lowercaseOutputName: false
