"""The apps of Django's suite that run, in groups. Those about the web, mail, files and GIS do not."""

from typing import Final

ABOUT_SQL: Final = (
    "backends introspection inspectdb",
    "schema indexes constraints",
    "transactions transaction_hooks select_for_update get_or_create bulk_create update timezones",
    "migrations migrations2 migration_test_data_persistence",
    "model_fields field_defaults composite_pk",
    "expressions expressions_case expressions_window db_functions aggregation aggregation_regress annotations lookup",
    "queries",
)
WITH_MODELS: Final = (
    "basic async custom_columns custom_lookups custom_pk datatypes dates datetimes db_utils delete delete_regress",
    "fixtures fixtures_model_package fixtures_regress migrate_signals multiple_database",
    "serializers cache sessions_tests",
    "defer defer_regress empty extra_regress filtered_relation force_insert_update foreign_object from_db_value "
    "get_earliest_or_latest max_lengths null_fk null_fk_ordering null_queries or_lookups xor_lookups ordering "
    "order_with_respect_to pagination raw_query reserved_names string_lookup update_only_fields",
    "m2m_and_m2o m2m_intermediary m2m_multiple m2m_recursive m2m_regress m2m_signals m2m_through m2m_through_regress "
    "m2o_recursive many_to_many many_to_one many_to_one_null one_to_one mutually_referential nested_foreign_keys",
    "prefetch_related select_related select_related_onetoone select_related_regress known_related_objects "
    "reverse_lookup contenttypes_tests generic_relations generic_relations_regress queryset_pickle",
    "custom_managers custom_methods managers_regress model_indexes model_inheritance model_inheritance_regress "
    "model_options model_package model_regress proxy_model_inheritance proxy_models save_delete_hooks signals "
    "swappable_models unmanaged_models invalid_models_tests validation",
)
