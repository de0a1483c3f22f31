# .gitlab-ci.yml
# Define KUBECONFIG as a CI/CD variable of type File, once for each environment.
default:
  image:
    name: registry.example.com/kubectl-clusterrollout:0.1.0
    entrypoint: [""]

diff:
  stage: test
  rules:
  - if: $CI_PIPELINE_SOURCE == "merge_request_event"
    changes: [rollouts/*]
  # Anyone who can push a branch can read this environment's variable.
  environment: {name: review, action: verify}
  script:
  # Exit code 1 means that there are differences.
  - kubectl clusterrollout diff -f rollouts/ || [ $? -eq 1 ]

apply:
  stage: deploy
  rules: &release
  - if: $CI_PIPELINE_SOURCE == "push" && $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
    changes: [rollouts/*]
  environment: production  # Protect its variable.
  resource_group: apply  # One apply at a time. The next one does not wait for the rollout.
  script:
  - kubectl apply -f rollouts/ -o json > applied.json
  artifacts:
    paths: [applied.json]

wait:
  stage: deploy
  rules: *release
  needs: [apply]
  environment: {name: production, action: verify}
  timeout: 2h 10m
  script:
  # Waits only for the rollouts that changed. To wait for approvals too, add --wait-on-hold.
  - kubectl clusterrollout wait -f applied.json --timeout 2h
  allow_failure:
    exit_codes: [4]  # A superseded revision is a warning.
