# RuboCop's defaults, for the example worker. That is one class in one file, so that a team can copy it.
AllCops:
  TargetRubyVersion: 3.0
  NewCops: disable
  SuggestExtensions: false

Layout/LineLength:
  Max: 100
