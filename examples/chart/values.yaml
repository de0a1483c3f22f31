image:
  repository: registry.example.com/greeter
  tag: v1
