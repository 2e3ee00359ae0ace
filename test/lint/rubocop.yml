# RuboCop's defaults, for the example workers. Each is one file, so that a team can copy it.
AllCops:
  TargetRubyVersion: 3.0
  NewCops: disable
  SuggestExtensions: false

Layout/LineLength:
  Max: 100

Metrics/ClassLength:
  Max: 120

Metrics/AbcSize:
  Max: 20
